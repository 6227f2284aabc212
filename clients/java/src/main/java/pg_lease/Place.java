package pg_lease;

/**
 * Tracks the place of a polling waiter in the server's queue, and decides when it polls next. The
 * further back it is, and the longer the queue has not moved, the less often it polls. Only the
 * waiting thread uses it.
 */
final class Place {
  boolean mayExist; // A poll may have reached the server, so the waiter has to give up its place.
  long pollAt = -Timeouts.NEVER; // The first poll has no pause, because it sets the arrival.

  private int position;
  private long movedAt;

  /** Schedules the next poll. The position is 0 if the server could not keep a place. */
  void handlePosition(int reported) {
    long now = Clock.now();
    if (position != Math.max(reported, 1)) {
      position = Math.max(reported, 1);
      movedAt = now;
    }
    long wanted = position * Math.clamp((now - movedAt) / Timeouts.POLL_AGE_DIVISOR,
        Timeouts.MIN_POLL_INTERVAL, Timeouts.POLL_INTERVAL);
    // Each step is a multiple of the shorter ones, so waiters at different paces also coincide.
    long step = Timeouts.MAX_POLL_STEP;
    while (step > wanted && step > Timeouts.MIN_POLL_STEP) {
      step /= 2;
    }
    pollAt = nextMultiple(step);
  }

  /** Returns when all threads with that interval wake next, so that their calls share a batch. */
  static long nextMultiple(long interval) {
    return (Math.floorDiv(Clock.now(), interval) + 1) * interval;
  }
}
