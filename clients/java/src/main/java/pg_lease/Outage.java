package pg_lease;

/** Paces the repetitions of a call that fails. Only its first error is logged. */
final class Outage {
  private final long shortestPause;
  private int errors;
  private long since;

  Outage(long shortestPause) {
    this.shortestPause = shortestPause;
  }

  /** Logs the first error. Returns when to repeat the call, like the method below. */
  long next(String what, Throwable error, long limit) {
    if (errors == 0) {
      Log.FAILED_CALLS.warn("could not " + what + ": " + Errors.oneLine(error), null);
    }
    return next(limit);
  }

  /**
   * Returns when to repeat the call. The first time, that is at once. Then the pauses get longer,
   * but leave time for some more tries before the limit.
   */
  long next(long limit) {
    long now = Clock.now();
    if (errors++ == 0) {
      since = now;
      return now;
    }
    long pause = Math.min((now - since) / 4, (limit - now) / 10);
    return now + Math.max(Math.min(pause, Timeouts.MAX_BACKOFF), shortestPause);
  }

  void end() {
    errors = 0;
  }
}
