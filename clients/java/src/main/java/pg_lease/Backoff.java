package pg_lease;

/** Paces the retries of a failing call, and logs its first error. One thread uses it at a time. */
final class Backoff {
  int errors; // This counts the errors since the last reset.

  private final long minDelay;
  private long since;

  Backoff(long minDelay) {
    this.minDelay = minDelay;
  }

  /** Logs the error if it is the first, and returns the time of the next attempt. */
  long next(String what, Throwable error, long deadline) {
    if (errors == 0) {
      Log.FAILED_CALLS.warn("could not " + what + ": " + Errors.oneLine(error), null);
    }
    return next(deadline);
  }

  /**
   * Returns the time of the next attempt. The first retry is immediate. The delays then grow, but
   * leave time for several more attempts before the deadline.
   */
  long next(long deadline) {
    long now = Clock.now();
    if (errors++ == 0) {
      since = now;
      return now;
    }
    long delay = Math.min((now - since) / 4, (deadline - now) / 10);
    return now + Math.clamp(delay, minDelay, Timeouts.MAX_BACKOFF);
  }

  void reset() {
    errors = 0;
  }
}
