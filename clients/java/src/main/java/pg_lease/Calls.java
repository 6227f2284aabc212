package pg_lease;

import java.sql.SQLException;
import java.time.Duration;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;
import pg_lease.Connections.Purpose;
import pg_lease.Errors.Unconnected;

/** Limits how many short statements are under way, and repeats those that may be repeated. */
final class Calls {
  static final Times USUAL = new Times(Duration.ofMinutes(1), Duration.ZERO, null); // for no lease

  private final Connections connections;
  private final Semaphore turns;

  Calls(Connections connections, int count) {
    this.connections = connections;
    turns = new Semaphore(count, true);
  }

  /** Makes a call, if there is a session by that time, and within 10 seconds. */
  <T> T use(long until, Times times, Connections.Use<T> call)
      throws SQLException, InterruptedException {
    long now = Clock.now();
    long limit = Math.min(until, now + Connections.CONNECT_TIME);
    if (!turns.tryAcquire(limit - now, TimeUnit.NANOSECONDS)) {
      throw connections.shortage();
    }
    try {
      return connections.use(Purpose.CALL, limit, times.connect(), call);
    } finally {
      turns.release();
    }
  }

  /** Sends a statement once. The connection and the answer must come by that time. */
  Object ask(long until, Times times, String statement, Object... values)
      throws SQLException, InterruptedException {
    return use(until, times, session -> session.ask(until, statement, values)).value();
  }

  /** Sends a statement until the server answers, or until the deadline, which may move. */
  Object insist(LongSupplier deadline, Times times, String statement, Object... values)
      throws SQLException, InterruptedException {
    Outage outage = new Outage(200);
    while (true) {
      try {
        return ask(Math.min(deadline.getAsLong(), Clock.now() + times.answer()), times,
            statement, values);
      } catch (SQLException error) {
        long until = deadline.getAsLong();
        boolean mayPass = error instanceof Unconnected ? connections.hasConnected
            : Errors.has(error, "40", "53", "57", "25006", Errors.LOCKED);
        long again = mayPass ? outage.next("complete a call", error, until) : until;
        if (again >= until) {
          throw Errors.forCaller(error);
        }
        TimeUnit.NANOSECONDS.sleep(again - Clock.now());
      }
    }
  }
}
