package pg_lease;

import java.sql.SQLException;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;
import java.util.function.ToLongFunction;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.Unconnected;

/** Limits how many short statements are under way, and repeats those that may be repeated. */
final class Calls {
  private final Connections connections;
  private final Semaphore turns;

  Calls(Connections connections, int count) {
    this.connections = connections;
    turns = new Semaphore(count, true);
  }

  /**
   * Makes a call, if there is a session by that time, and within the time for a login.
   *
   * @param seconds for a new connection
   */
  <T> T use(Purpose purpose, long until, int seconds, Connections.Use<T> call)
      throws SQLException, InterruptedException {
    long now = Clock.now();
    long limit = Math.min(until, now + connections.connectTime);
    if (!turns.tryAcquire(limit - now, TimeUnit.NANOSECONDS)) {
      throw connections.shortage();
    }
    try {
      return connections.use(purpose, limit, seconds, call);
    } finally {
      turns.release();
    }
  }

  /** Sends a statement once. The connection and the answer must come by that time. */
  private Object ask(long until, Timeouts timeouts, String statement, Object... values)
      throws SQLException, InterruptedException {
    return use(Purpose.CALL, until, timeouts.renewalConnectTimeout(),
        session -> session.ask(until, statement, values)).value();
  }

  /** Sends a statement until the server answers, or until that time. */
  Object insist(long until, Timeouts timeouts, String statement, Object... values)
      throws SQLException, InterruptedException {
    Outage outage = new Outage(Timeouts.SHORT_BACKOFF);
    return repeat(() -> until, error -> outage.next("complete a call", error, until),
        () -> ask(Math.min(until, Clock.now() + timeouts.attemptTimeout()), timeouts, statement, values));
  }

  /**
   * Repeats a step after errors that may pass, until the deadline, which may move.
   *
   * @param pace gives the time of the next try
   */
  Object repeat(LongSupplier deadline, ToLongFunction<SQLException> pace,
      Interruption.Step<Object, SQLException> step) throws SQLException, InterruptedException {
    while (true) {
      try {
        return step.run();
      } catch (SQLException error) {
        if (!mayPass(error) || !sleep(pace.applyAsLong(error), deadline)) {
          throw Errors.forCaller(error);
        }
      }
    }
  }

  private boolean mayPass(SQLException error) {
    return error instanceof Unconnected ? connections.source.hasConnected
        : Errors.has(error, "40", "53", "57", "25006", Errors.LOCKED);
  }

  /** Returns false as soon as that time is past the deadline. */
  private static boolean sleep(long until, LongSupplier deadline) throws InterruptedException {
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
