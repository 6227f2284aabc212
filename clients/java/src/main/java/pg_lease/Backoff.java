package pg_lease;

/** Paces the repetitions of a call that fails. Only its first error is logged. */
final class Backoff {
  private final long minDelay;
  private int errors;
  private long since;

  Backoff(long minDelay) {
    this.minDelay = minDelay;
  }

  /** Logs the first error. Returns when to repeat the call, like the method below. */
  long next(String what, Throwable error, long deadline) {
    if (errors == 0) {
      Log.FAILED_CALLS.warn("could not " + what + ": " + Errors.oneLine(error), null);
    }
    return next(deadline);
  }

  /**
   * Returns when to repeat the call. The first time, that is at once. Then the pauses get longer,
   * but leave time for some more tries before the limit.
   */
  long next(long deadline) {
    long now = Clock.now();
    if (errors++ == 0) {
      since = now;
      return now;
    }
    long delay = Math.min((now - since) / 4, (deadline - now) / 10);
    return now + Math.max(Math.min(delay, Timeouts.MAX_BACKOFF), minDelay);
  }

  void reset() {
    errors = 0;
  }
}
