package pg_lease;

import java.io.IOException;
import java.lang.reflect.Field;
import java.net.Socket;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.concurrent.atomic.AtomicBoolean;
import jdk.net.ExtendedSocketOptions;
import org.postgresql.PGConnection;

/**
 * Uses reflection for what the driver has no public interface for.
 *
 * <p>Invariant: if the driver's internals change, only the affected feature stops working.
 */
final class Internals {
  private static final int KEEPALIVE_PROBES = 3;
  private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

  private Internals() {
  }

  /** Returns the socket of a connection, or null if the driver hides it. */
  static Socket socketOf(PGConnection driver) {
    try {
      return (Socket) call(readExecutor(driver, "pgStream"), "getSocket");
    } catch (ReflectiveOperationException | RuntimeException error) {
      warnAboutKeepAlive(error);
      return null;
    }
  }

  /**
   * Enables TCP keepalive, so that a quiet connection notices a vanished server within a minute
   * instead of two hours. A socket factory could not do this for the connections of a pool.
   */
  static void keepAlive(Socket socket) {
    try {
      socket.setKeepAlive(true);
      if (socket.getOption(ExtendedSocketOptions.TCP_KEEPIDLE) > Timeouts.KEEPALIVE_DELAY_SECONDS) {
        socket.setOption(ExtendedSocketOptions.TCP_KEEPIDLE, Timeouts.KEEPALIVE_DELAY_SECONDS);
        socket.setOption(ExtendedSocketOptions.TCP_KEEPINTERVAL, Timeouts.KEEPALIVE_DELAY_SECONDS);
        socket.setOption(ExtendedSocketOptions.TCP_KEEPCOUNT, KEEPALIVE_PROBES);
      }
    } catch (IOException _) {
      // The connection is broken, as its next statement will show.
    } catch (RuntimeException | LinkageError error) {
      warnAboutKeepAlive(error);
    }
  }

  private static void warnAboutKeepAlive(Throwable error) {
    if (!HAS_WARNED.getAndSet(true)) {
      Log.warn("could not tune TCP keepalive, so waiters may be slow to notice a dead server: "
          + (ModuleLayer.boot().findModule("jdk.net").isPresent() ? error
              : "add \"requires jdk.net\" to module-info.java, or --add-modules jdk.net"), null);
    }
  }

  /**
   * Aborts a connection. Older drivers, such as Debian 12's, first check a permission, which Java
   * always refuses since it has no security manager. This method then does the rest for them.
   */
  static void abort(Connection db) throws SQLException {
    try {
      db.abort(Runnable::run);
    } catch (SecurityException refusal) {
      try {
        call(call(db, "getQueryExecutor"), "abort");
      } catch (ReflectiveOperationException _) {
        throw new SQLException("this driver cannot abort a connection: upgrade pgjdbc", refusal);
      }
    }
  }

  /** Cancels the statement of a connection that the driver has closed after an error. */
  static void cancelClosed(PGConnection driver) throws ReflectiveOperationException {
    call(call(driver, "getQueryExecutor"), "sendQueryCancel");
  }

  /**
   * Returns whether a transaction is known to be open. The driver's own getter would wait while
   * another thread uses the connection, which may be back in its pool.
   */
  static boolean showsTransaction(PGConnection driver) {
    try {
      return !"IDLE".equals(String.valueOf(readExecutor(driver, "transactionState")));
    } catch (ReflectiveOperationException | RuntimeException _) {
      return false;
    }
  }

  private static Object readExecutor(PGConnection driver, String name)
      throws ReflectiveOperationException {
    Object executor = call(driver, "getQueryExecutor");
    Field field = executor.getClass().getSuperclass().getDeclaredField(name);
    field.setAccessible(true);
    return field.get(executor);
  }

  private static Object call(Object target, String method) throws ReflectiveOperationException {
    return target.getClass().getMethod(method).invoke(target);
  }
}
