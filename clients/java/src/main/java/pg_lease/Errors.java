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
  static boolean isPermanent(SQLException error) {
    String state = error.getSQLState();
    return !(error instanceof ConnectionError)
        && (state == null || state.isEmpty() || has(error, "22", "42", "0A"));
  }

  /** Returns whether the server refuses the user, the password or the database. */
  static boolean isAuthError(SQLException error) {
    return has(error.getCause(), "28", "3D", "08004"); // 08004: no password
  }

  /** Returns whether a connection has failed although the server or the pool is there. */
  static boolean isRefusal(Throwable error) {
    return has(error, "53", "28", "08004", "08P01") || isFromPool(error); // 08P01: pgbouncer
  }

  /** Returns whether the role of the session no longer exists. */
  static boolean isDroppedRole(SQLException error) {
    return error instanceof PSQLException serverError && serverError.getServerErrorMessage() != null
        && "GetUserNameFromId".equals(serverError.getServerErrorMessage().getRoutine());
  }

  /** A pool that is full or closed has no SQLSTATE to tell. */
  private static boolean isFromPool(Throwable error) {
    return error instanceof SQLException && Stream.iterate(error, Objects::nonNull,
        Throwable::getCause).limit(10).noneMatch(cause -> cause instanceof SQLException refusal
            && refusal.getSQLState() != null);
  }

  /** Returns the error for a connection that has failed. */
  static ConnectionError connectionError(Throwable error) {
    return isFromPool(error)
        ? new NoFreeConnection(error.getMessage(), error) : new ConnectionError(error.getMessage(), error);
  }

  /** Returns the message of an error and the server's detail, without hints and context. */
  static String oneLine(Throwable error) {
    String line = String.valueOf(error.getMessage()).strip().lines().findFirst().orElse("");
    String detail = error instanceof PSQLException serverError && serverError.getServerErrorMessage() != null
        ? serverError.getServerErrorMessage().getDetail() : null;
    return detail == null ? line : line + ". " + detail.replace('\n', ' ');
  }

  /** Returns the driver's exception, as if it came from this thread. */
  static SQLException forCaller(SQLException error) {
    SQLException origin = error;
    if (error instanceof ConnectionError) {
      origin = error.getCause() instanceof SQLException cause ? cause
          : new SQLException(error.getMessage(), "08006", error.getCause());
    }
    origin.fillInStackTrace();
    return origin;
  }

  /** There is no connection, so the server was not asked. */
  static class ConnectionError extends SQLException {
    private static final long serialVersionUID = 1L;

    ConnectionError(String message, Throwable cause) {
      super(message, cause);
    }
  }

  /** No connection came in time, or the pool has none. */
  static final class NoFreeConnection extends ConnectionError {
    private static final long serialVersionUID = 1L;

    NoFreeConnection(String message, Throwable cause) {
      super(message, cause);
    }
  }

  /** The connection was lost before the answer. The server may have done what it was asked. */
  static final class InDoubt extends ConnectionError {
    private static final long serialVersionUID = 1L;

    InDoubt(long sent) {
      super("no answer for " + (Clock.now() - sent) / Timeouts.MILLISECOND + " ms", null);
    }

    InDoubt(Throwable error) {
      super(error.getMessage(), error);
    }
  }
}
