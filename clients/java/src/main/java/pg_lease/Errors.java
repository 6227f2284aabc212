package pg_lease;

import java.sql.SQLException;
import java.util.stream.Stream;
import org.postgresql.util.PSQLException;
import pg_lease.Session.Unconnected;

/** Tells what an error of the driver means. */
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
}
