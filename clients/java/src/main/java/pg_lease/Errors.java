package pg_lease;

import java.sql.SQLException;
import java.util.Objects;
import java.util.stream.Stream;
import org.postgresql.util.PSQLException;

/** Tells what an error of the driver means, and has the errors that stay inside the library. */
final class Errors {
  static final String LOCKED = "55P03";

  private Errors() {
  }

  /** Returns whether the SQLSTATE begins with one of these texts. */
  static boolean has(Throwable error, String... states) {
    return error instanceof SQLException refusal
        && Stream.of(states).anyMatch(String.valueOf(refusal.getSQLState())::startsWith);
  }

  /**
   * Returns whether the same statement would fail again. Without a SQLSTATE, the driver has refused
   * it.
   */
  static boolean isFinal(SQLException error) {
    String state = error.getSQLState();
    return !(error instanceof Unconnected)
        && (state == null || state.isEmpty() || has(error, "22", "42", "0A"));
  }

  /** Returns whether the server refuses the user, the password or the database. */
  static boolean isLoginRefusal(SQLException error) {
    return has(error.getCause(), "28", "3D", "08004"); // 08004: no password
  }

  /** Returns whether a connection has failed although the server or the pool is there. */
  static boolean isRefusal(Throwable error) {
    return has(error, "53", "28", "08004", "08P01") || isOfPool(error); // 08P01: pgbouncer
  }

  /** Returns whether the role of the session no longer exists. */
  static boolean isOfDroppedRole(SQLException error) {
    return error instanceof PSQLException answer && answer.getServerErrorMessage() != null
        && "GetUserNameFromId".equals(answer.getServerErrorMessage().getRoutine());
  }

  /** A pool that is full or closed has no SQLSTATE to tell. */
  private static boolean isOfPool(Throwable error) {
    return error instanceof SQLException && Stream.iterate(error, Objects::nonNull,
        Throwable::getCause).limit(10).noneMatch(cause -> cause instanceof SQLException refusal
            && refusal.getSQLState() != null);
  }

  /** Returns the error for a connection that has failed. */
  static Unconnected unconnected(Throwable error) {
    return isOfPool(error)
        ? new Crowded(error.getMessage(), error) : new Unconnected(error.getMessage(), error);
  }

  /** Returns the message of an error and the server's detail, without hints and context. */
  static String oneLine(Throwable error) {
    String line = String.valueOf(error.getMessage()).strip().lines().findFirst().orElse("");
    String detail = error instanceof PSQLException answer && answer.getServerErrorMessage() != null
        ? answer.getServerErrorMessage().getDetail() : null;
    return detail == null ? line : line + ". " + detail.replace('\n', ' ');
  }

  /** Returns the driver's exception, as if it came from this thread. */
  static SQLException forCaller(SQLException error) {
    SQLException origin = error;
    if (error instanceof Unconnected) {
      origin = error.getCause() instanceof SQLException cause ? cause
          : new SQLException(error.getMessage(), "08006", error.getCause());
    }
    origin.fillInStackTrace();
    return origin;
  }

  /** There is no connection, so the server was not asked. */
  static class Unconnected extends SQLException {
    private static final long serialVersionUID = 1L;

    Unconnected(String message, Throwable cause) {
      super(message, cause);
    }
  }

  /** No connection came in time, or the pool has none. */
  static final class Crowded extends Unconnected {
    private static final long serialVersionUID = 1L;

    Crowded(String message, Throwable cause) {
      super(message, cause);
    }
  }

  /** The connection was lost before the answer. The server may have done what it was asked. */
  static final class Unanswered extends Unconnected {
    private static final long serialVersionUID = 1L;

    Unanswered(long sent) {
      super("no answer for " + (Clock.now() - sent) / Timeouts.MILLISECOND + " ms", null);
    }

    Unanswered(Throwable error) {
      super(error.getMessage(), error);
    }
  }
}
