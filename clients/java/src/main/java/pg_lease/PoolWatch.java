package pg_lease;

/**
 * Notices when the application needs the connections that the library has borrowed from its pool.
 *
 * <p>Invariant: it takes no session away. A waiter gives up its session by itself, and the reserved
 * session stays until a replacement has arrived.
 *
 * <p>Any thread may call it. The lock of the {@link Connections} protects its fields.
 */
final class PoolWatch {
  private final Connections connections;
  private final Policy policy;
  private long nextWaiterCheck = Long.MIN_VALUE;
  private boolean isWatchingReserved;

  PoolWatch(Connections connections) {
    this.connections = connections;
    policy = connections.policy;
  }

  /**
   * Replaces a borrowed reserved session as soon as the application needs its whole pool. The
   * caller holds the lock.
   */
  void watchReserved() {
    if (!isWatchingReserved && connections.isReservedBorrowed() && policy.mayPreferPool()) {
      isWatchingReserved = true;
      Alarm.at(Clock.now() + Timeouts.CHECK_INTERVAL, () -> Background.run(this::checkReserved));
    }
  }

  private void checkReserved() {
    synchronized (connections) {
      isWatchingReserved = false;
      if (connections.isReservedBorrowed() && policy.shouldReplaceBorrowed()) {
        connections.openSpare();
      }
      watchReserved();
    }
  }

  /**
   * Returns whether a waiter has to give up its borrowed session. Waiters check this regularly, so
   * that the library ends up with only one connection of an exhausted pool, which calls can use.
   */
  boolean isPoolShort() {
    synchronized (connections) {
      boolean mayPreferPool = policy.mayPreferPool();
      if (Clock.now() < nextWaiterCheck || !connections.source.isBorrowing && !mayPreferPool) {
        return false;
      }
      nextWaiterCheck = Clock.now() + Timeouts.CHECK_INTERVAL;
      boolean hasSeveral = connections.hasSeveralSessions();
      if (hasSeveral && !mayPreferPool) { // With HikariCP, this could open an own connection.
        connections.openSpare(); // This shows whether the pool has a free connection.
      }
      boolean isShort = connections.isSourceStalled(Timeouts.SHARE_DELAY)
          || mayPreferPool && policy.isPoolAwaited();
      return isShort && (hasSeveral || connections.hasRequests()) || policy.shouldReplaceBorrowed();
    }
  }
}
