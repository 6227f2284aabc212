package pg_lease;

import java.sql.SQLException;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import pg_lease.Session.Unconnected;

/** Shares a few sessions among the short calls. The caller's thread sends the statement. */
final class Calls {
  private final Sessions sessions;
  private final Semaphore turns;

  Calls(Sessions sessions, int connections) {
    this.sessions = sessions;
    turns = new Semaphore(connections, true);
  }

  /**
   * Makes a call, if there is a session by that time.
   *
   * @param isUrgent the call never waits for a lock, and may use the renewer's session if it must
   */
  <T> T use(long until, Times times, boolean isUrgent, Call<T> call)
      throws SQLException, InterruptedException {
    long limit = Math.min(until, Clock.now() + Sessions.CONNECT_TIME);
    long pause = isUrgent ? Sessions.URGENT_TIME : Sessions.CONNECT_TIME;
    while (!turns.tryAcquire(Math.min(pause, limit - Clock.now()), TimeUnit.NANOSECONDS)) {
      if (Clock.now() >= limit) {
        throw new Crowded();
      }
      try (Session reserve = isUrgent && sessions.isShort() ? sessions.takeReserve() : null) {
        if (reserve != null) {
          return call.on(reserve);
        }
      }
      pause *= 2;
    }
    try (Session session = sessions.take(limit, times.connect(), isUrgent)) {
      return call.on(session);
    } finally {
      turns.release();
    }
  }

  /** Sends a statement once. The connection and the answer must come by that time. */
  Object ask(long until, Times times, String statement, Object... values)
      throws SQLException, InterruptedException {
    return use(until, times, false, session -> session.ask(until, statement, values));
  }

  /** Sends a statement that may be repeated, until the server answers or the time is over. */
  Object insist(long until, Times times, String statement, Object... values)
      throws SQLException, InterruptedException {
    Outage outage = new Outage(200);
    while (true) {
      try {
        return ask(until, times, statement, values);
      } catch (SQLException error) {
        boolean mayPass = error instanceof Unconnected
            ? sessions.hasConnected : Errors.has(error, "40", "25006", Errors.LOCKED);
        long again = mayPass ? outage.next("complete a call", error, until) : until;
        if (again >= until) {
          throw Errors.forCaller(error);
        }
        TimeUnit.NANOSECONDS.sleep(again - Clock.now());
      }
    }
  }

  /** What a caller does with a session. */
  interface Call<T> {
    T on(Session session) throws SQLException;
  }

  /** Other calls have occupied all sessions. */
  static final class Crowded extends Unconnected {
    private static final long serialVersionUID = 1L;

    Crowded() {
      super("all connections for calls are busy");
    }
  }
}
