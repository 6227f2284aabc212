package pg_lease;

import java.io.IOException;
import java.lang.reflect.Field;
import java.net.Socket;
import java.util.concurrent.atomic.AtomicBoolean;
import jdk.net.ExtendedSocketOptions;
import org.postgresql.core.BaseConnection;
import org.postgresql.core.PGStream;
import org.postgresql.core.QueryExecutorBase;

/**
 * Lets a silent connection notice within a minute that the machine of the server has vanished.
 *
 * <p>The driver has no setting for these times, and the system's default is two hours. A socket
 * factory would not reach the connections of a pool. So this class reads a field of the driver.
 */
final class Keepalive {
  private static final int SECONDS = 10;
  private static final int PROBES = 3;
  private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

  private Keepalive() {
  }

  /** Returns the socket of the connection, or null if that fails. */
  static Socket enable(BaseConnection driver) {
    try {
      Field stream = QueryExecutorBase.class.getDeclaredField("pgStream");
      stream.setAccessible(true);
      Socket socket = ((PGStream) stream.get(driver.getQueryExecutor())).getSocket();
      socket.setKeepAlive(true);
      if (socket.getOption(ExtendedSocketOptions.TCP_KEEPIDLE) > SECONDS) {
        socket.setOption(ExtendedSocketOptions.TCP_KEEPIDLE, SECONDS);
        socket.setOption(ExtendedSocketOptions.TCP_KEEPINTERVAL, SECONDS);
        socket.setOption(ExtendedSocketOptions.TCP_KEEPCOUNT, PROBES);
      }
      return socket;
    } catch (IOException | ReflectiveOperationException | RuntimeException | LinkageError error) {
      if (!HAS_WARNED.getAndSet(true)) {
        Log.warn("could not set the times of TCP keepalive: " + error, null);
      }
      return null;
    }
  }
}
