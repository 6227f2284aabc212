package pg_lease;

import java.sql.SQLException;
import java.sql.SQLWarning;
import java.util.Objects;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import org.postgresql.util.PSQLException;

/** Classifies the driver's errors, and defines the errors that stay inside the library. */
final class Errors {
  static final String LOCKED = "55P03";

  private static final Pattern FROM_URL_ON = Pattern.compile("(jdbc:|\\w+://).*");

  private Errors() {
  }

  /** Returns whether the SQLSTATE begins with one of these prefixes. */
  static boolean has(Throwable error, String... states) {
    return error instanceof SQLException refusal
        && Stream.of(states).anyMatch(String.valueOf(refusal.getSQLState())::startsWith);
  }

  /**
   * Returns whether a retry would fail in the same way. An error without a SQLSTATE means that the
   * driver has rejected the statement.
   */
  static boolean isPermanent(SQLException error) {
    String state = error.getSQLState();
    return !(error instanceof ConnectionError)
        && (state == null || state.isEmpty() || isBadRequest(error));
  }

  /** Returns whether an argument, a privilege or the installation is at fault. */
  static boolean isBadRequest(SQLException error) {
    return has(error, "22", "42", "0A");
  }

  /** Returns whether a function or its schema does not exist, or the role may not use it. */
  static boolean isMissingOrRevoked(SQLException error) {
    return has(error, "42", "3F");
  }

  /** Returns whether the server refuses the user, the password or the database. */
  static boolean isAuthError(Throwable error) {
    return has(error, "28", "3D", "08004"); // 08004 means that the password is missing.
  }

  /** Returns whether connecting has failed although the server or the pool is reachable. */
  static boolean isRefusal(Throwable error) {
    // 08P01 comes from pgbouncer.
    return has(error, "53", "28", "08004", "08P01") || isFromPool(error);
  }

  /** Returns whether the role of the session no longer exists. */
  static boolean isDroppedRole(SQLException error) {
    return error instanceof PSQLException psql && psql.getServerErrorMessage() != null
        && "GetUserNameFromId".equals(psql.getServerErrorMessage().getRoutine());
  }

  /**
   * Returns whether the server has warned that a commit stopped waiting for a synchronous standby.
   * Only the routine identifies that warning, because its text is translated. Reflection also finds
   * it if an application server has loaded its own copy of the driver.
   */
  static boolean hasCancelledStandbyWait(SQLWarning first) {
    for (SQLWarning warning = first; warning != null; warning = warning.getNextWarning()) {
      Object message = Getters.get(warning, "getServerErrorMessage");
      if (message != null && "SyncRepWaitForLSN".equals(Getters.get(message, "getRoutine"))) {
        return true;
      }
    }
    return false;
  }

  /** The error of a full or closed pool has no SQLSTATE. */
  private static boolean isFromPool(Throwable error) {
    return error instanceof SQLException && Stream.iterate(error, Objects::nonNull,
        Throwable::getCause).limit(10).noneMatch(cause -> cause instanceof SQLException refusal
            && refusal.getSQLState() != null);
  }

  /** Wraps an error that occurred while connecting. */
  static ConnectionError connectionError(Throwable error) {
    return isFromPool(error) ? new NoFreeConnection(error.getMessage(), error)
        : new ConnectionError(error.getMessage(), error);
  }

  /** Describes an error of the application, whose toString() may itself fail. */
  static String describe(Throwable error) {
    try {
      return Objects.requireNonNull(error.toString());
    } catch (Throwable unprintable) {
      return error.getClass().getName();
    }
  }

  /** Returns the message of an error of the application, or describes it if it has none. */
  static String message(Throwable error) {
    try {
      return Objects.requireNonNull(error.getMessage());
    } catch (Throwable _) {
      return describe(error);
    }
  }

  /** Returns the message of an error and the server's detail, without hints and context. */
  static String oneLine(Throwable error) {
    String line = String.valueOf(error.getMessage()).strip().lines().findFirst().orElse("");
    if (error instanceof PSQLException psql && psql.getServerErrorMessage() != null) {
      String detail = psql.getServerErrorMessage().getDetail();
      return detail == null ? line : line + ". " + detail.replace('\n', ' ');
    }
    // Drivers and pools quote a URL that they reject, together with its password.
    return FROM_URL_ON.matcher(line).replaceFirst("$1...");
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

  /** The statement has no response, because there is no working connection. */
  static class ConnectionError extends SQLException {
    private static final long serialVersionUID = 1L;

    ConnectionError(String message, Throwable cause) {
      super(message, cause);
    }
  }

  /** No connection became available in time, so the statement was not sent. */
  static final class NoFreeConnection extends ConnectionError {
    private static final long serialVersionUID = 1L;

    NoFreeConnection(String message, Throwable cause) {
      super(message, cause);
    }
  }

  /** The statement was sent, but its response was lost, so it may have taken effect. */
  static final class InDoubt extends ConnectionError {
    private static final long serialVersionUID = 1L;

    InDoubt(long sent) {
      super("the server did not answer in time (waited "
          + (Clock.now() - sent) / Timeouts.MILLISECOND + " ms)", null);
    }

    InDoubt(Throwable error) {
      super(error.getMessage(), error);
    }
  }
}
