package pg_lease;

import java.sql.SQLException;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;
import java.util.function.ToLongFunction;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.ConnectionError;
import pg_lease.Errors.NoFreeConnection;

/**
 * Limits how many short statements run at once, and retries those that are safe to retry. Any
 * thread may call it, and blocks while it waits for a slot, a session and the server.
 */
final class Calls {
  // Until this time, Records assumes that the table of runs is still locked.
  volatile long runsLockedUntil = Long.MIN_VALUE;

  private final Connections connections;
  private final Semaphore slots;

  Calls(Connections connections, int count) {
    this.connections = connections;
    slots = new Semaphore(count, true);
  }

  /**
   * Runs a call on a session. Fails if none is available by the deadline or within the connect
   * timeout.
   *
   * @param seconds the driver's timeout for a new connection
   */
  <T> T use(Purpose purpose, long until, int seconds, Connections.Use<T> call)
      throws SQLException, InterruptedException {
    long now = Clock.now();
    long deadline = Math.min(until, now + connections.connectTimeout);
    if (!slots.tryAcquire(deadline - now, TimeUnit.NANOSECONDS)) {
      throw connections.shortage();
    }
    try {
      return connections.use(purpose, deadline, seconds, call);
    } finally {
      slots.release();
    }
  }

  /** Runs a call on an idle own connection. Returns null instead of waiting for one. */
  <T> T useSpare(Connections.Use<T> call) throws SQLException, InterruptedException {
    try {
      return use(Purpose.OVERLAP, Clock.now(), connections.connectSeconds, call);
    } catch (NoFreeConnection none) {
      return null;
    }
  }

  /** Runs a task that counts as a call, unless the limit on calls has been reached. */
  void runIfSlotIsFree(Runnable task) {
    if (slots.tryAcquire()) {
      try {
        task.run();
      } finally {
        slots.release();
      }
    }
  }

  /** Retries a statement until the server responds or the deadline passes. */
  Object executeWithRetry(long until, Timeouts timeouts, Sql statement, Object... values)
      throws SQLException, InterruptedException {
    Backoff backoff = new Backoff(Timeouts.SHORT_BACKOFF);
    return retry(() -> until, error -> backoff.next("run a lease statement", error, until), () -> {
      long deadline = Math.min(until, Clock.now() + timeouts.attemptTimeout());
      return use(Purpose.CALL, deadline, timeouts.renewalConnectTimeout(),
          session -> session.execute(deadline, statement, values)).value();
    });
  }

  /**
   * Retries a step after transient errors until the deadline, which may move.
   *
   * @param nextAttempt returns the time of the next attempt after an error
   */
  Object retry(LongSupplier deadline, ToLongFunction<SQLException> nextAttempt,
      Interruption.Step<Object, SQLException> step) throws SQLException, InterruptedException {
    while (true) {
      try {
        return step.run();
      } catch (SQLException error) {
        if (!isTransient(error) || !sleep(nextAttempt.applyAsLong(error), deadline)) {
          throw Errors.forCaller(error);
        }
      }
    }
  }

  private boolean isTransient(SQLException error) {
    return error instanceof ConnectionError ? connections.source.hasConnected
        : Errors.has(error, "40", "53", "57", "25006", Errors.LOCKED);
  }

  /** Sleeps until that time. Returns false as soon as the deadline comes before it. */
  static boolean sleep(long until, LongSupplier deadline) throws InterruptedException {
    while (until < deadline.getAsLong()) {
      long left = until - Clock.now();
      if (left <= 0) {
        return true;
      }
      TimeUnit.NANOSECONDS.sleep(Math.min(left, Timeouts.CHECK_INTERVAL));
    }
    return false;
  }
}
