package pg_lease;

import java.sql.SQLException;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Checks a CONNECTION LIMIT regularly, because other processes can fill or free it at any time. If
 * the {@link Policy} then prefers the pool, the library gives up its own connections.
 *
 * <p>Invariant: a check opens no own connection. It uses a free session, or borrows one.
 *
 * <p>An alarm starts each check on a background thread. A check takes its session and sets
 * {@link #done} under the lock of the {@link Connections}, so that a renewal which finds the
 * reserved session missing also sees that a check is running.
 */
final class LimitCheck {
  // This future is incomplete while a check occupies an idle session or the reserved one.
  volatile CompletableFuture<Void> done = CompletableFuture.completedFuture(null);
  volatile long headStartUntil = Long.MIN_VALUE; // Calls wait for that session until this time.

  private final Connections connections;
  private final Policy policy;
  private final AtomicBoolean isScheduled = new AtomicBoolean();

  LimitCheck(Connections connections) {
    this.connections = connections;
    policy = connections.policy;
  }

  /** Schedules a check if a limit applies. Every call passes through here, from any thread. */
  void schedule() {
    if (!isScheduled.get() && policy.hasLimit() && isScheduled.compareAndSet(false, true)) {
      Alarm.at(Clock.now() + Timeouts.LIMIT_CHECK_INTERVAL, () -> Background.run(this::run));
    }
  }

  /** Checks the limit now, and schedules the next check while the library has connections. */
  void run() {
    isScheduled.set(false);
    boolean isInUse = connections.hasTenures();
    if (connections.isOutdated() || !isInUse && connections.idle.capacity == 0) {
      return;
    }
    if (policy.claimLimitCheck() && !checkOnFreeSession()) {
      // Under a generous limit, a check must not start the pool, make it grow, or join its queue.
      Hikari pool = policy.hikari;
      boolean mayBorrow =
          policy.prefersPool() || isInUse && pool != null && pool.hasIdleConnection();
      Session borrowed = mayBorrow ? connections.source.borrowIfFree() : null;
      if (borrowed != null) {
        checkOn(borrowed);
        borrowed.disconnect();
      }
    }
    if (policy.prefersPool()) {
      connections.switchToPool();
    }
    if (isInUse || Clock.now() < connections.idle.lastCloseAt) {
      schedule();
    }
  }

  /** Returns false if no session is free. */
  private boolean checkOnFreeSession() {
    CompletableFuture<Void> thisCheck = new CompletableFuture<>();
    Session free;
    synchronized (connections) {
      free = connections.takeIfFree();
      if (free == null) {
        return false;
      }
      headStartUntil = Clock.now() + Timeouts.LIMIT_CHECK_HEAD_START;
      done = thisCheck;
    }
    long idleSince = free.lastUse;
    checkOn(free);
    free.lastUse = idleSince; // The checks must not keep an idle connection open.
    connections.giveBack(free, Connections.Purpose.CALL);
    thisCheck.complete(null);
    return true;
  }

  private void checkOn(Session session) {
    Hikari pool = policy.hikari;
    try {
      if (pool != null) {
        policy.checkLimit(session, pool, Clock.now() + Timeouts.STATEMENT_TIMEOUT);
      }
    } catch (SQLException _) {
      // The previous result stands. The calls report an outage, and the next check follows soon.
    }
  }
}
