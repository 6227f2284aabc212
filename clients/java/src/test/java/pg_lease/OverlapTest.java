package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import pg_lease.Connections.Purpose;

/**
 * Which connections overlapping batches may use and open. The tests call the components directly,
 * because on a busy machine slow batches open connections too.
 */
final class OverlapTest extends Fixture {
  private static final int MAX_CONNECTIONS = 3;

  private Connections connections;
  private Calls calls;
  private Overlap overlap;

  @Test
  void overlapsOnlyWhileNoStatementIsFastForItsSize() throws Exception {
    connectTo(URL);
    assertFalse(overlap.isWorthwhile());
    eventually(() -> isWorthwhileAfter(Duration.ofMillis(3), 1));
    assertFalse(isWorthwhileAfter(Duration.ofMillis(3), 100_000));
  }

  @Test
  void leavesTheLastConnectionToTheRenewer() throws Exception {
    connectTo(URL);
    assertNotNull(spare());
    connections.addTenures(1);
    connections.isRenewing = true;
    assertNull(spare());
    Session reserved = sessionFor(Purpose.RENEWAL);
    assertNull(spare());
    reserved.disconnect();
  }

  @Test
  void neverBorrows() throws Exception {
    connectTo(new Pool(new DelegatingDataSource(pool(3))));
    assertNull(spare());
    assertEquals(0, idleAfterOpening());
  }

  @Test
  void opensOwnConnectionsUpToTheOption() throws Exception {
    HikariDataSource pool = pool(3);
    connectTo(new Pool(pool));
    assertEquals(MAX_CONNECTIONS, idleAfterOpening());
    assertFalse(pool.isRunning());
  }

  @Test
  void opensNoneUnderConnectionLimit() throws Exception {
    createRole("CONNECTION LIMIT 50");
    connectTo(url("jobs", "overlapping"));
    assertEquals(1, idleAfterOpening());
  }

  @Test
  void opensNoneBehindPooler(@TempDir Path dir) throws Exception {
    connectTo(startPooler(dir));
    assertEquals(1, idleAfterOpening());
  }

  @Test
  void opensNoneIfTheServerIsHalfFull() throws Exception {
    for (int left = Integer.parseInt((String) sql("SHOW max_connections")); left > 0; left -= 2) {
      closing(connect());
    }
    connectTo(URL);
    assertEquals(1, idleAfterOpening());
  }

  @Test
  void refusalIsSilentAndIsNotRetriedSoon() throws Exception {
    createRole("");
    HikariDataSource pool = pool(3);
    pool.setJdbcUrl(url("jobs", "overlapping"));
    connectTo(new Pool(pool));
    sql("ALTER ROLE overlapping NOLOGIN");
    assertEquals(1, idleAfterOpening());
    assertFalse(connections.policy.prefersPool());
    assertFalse(hasLogged("overlapping"));
    sql("ALTER ROLE overlapping LOGIN");
    assertEquals(1, idleAfterOpening());
  }

  @Test
  void closesConnectionOfAnotherUser() throws Exception {
    Connection other = DriverManager.getConnection(url("jobs", "app"));
    Queue<Connection> next = new ArrayDeque<>(List.of(connect(), other));
    connectTo(Source.of(next::remove));
    assertEquals(1, idleAfterOpening());
    assertTrue(other.isClosed());
  }

  @Test
  void callsDoNotWaitForTheNewConnection() throws Exception {
    CompletableFuture<Connection> slow = new CompletableFuture<>();
    connectTo(Source.of(() -> connections.source.hasConnected ? slow.join() : connect()));
    final CompletableFuture<?> opening = overlap.openIfAllowed();
    eventually(() -> slow.getNumberOfDependents() > 0);
    assertNotNull(sessionFor(Purpose.CALL));
    slow.complete(connect());
    opening.get();
    assertEquals(2, connections.idle.size());
  }

  private void connectTo(String url) throws Exception {
    connectTo(Source.of(() -> DriverManager.getConnection(url)));
  }

  private void connectTo(Source source) throws Exception {
    connections = new Connections(source, MAX_CONNECTIONS);
    closing((AutoCloseable) connections::close);
    calls = new Calls(connections, MAX_CONNECTIONS);
    overlap = new Overlap(connections, calls, MAX_CONNECTIONS);
    sessionFor(Purpose.CALL);
  }

  private void createRole(String options) throws Exception {
    sql("CREATE ROLE overlapping LOGIN " + options);
    closing(() -> sql("DROP ROLE overlapping"));
  }

  private Session sessionFor(Purpose purpose) throws Exception {
    return calls.use(purpose, Timeouts.NEVER, connections.connectSeconds, session -> session);
  }

  private Session spare() throws Exception {
    return calls.useSpare(session -> session);
  }

  private boolean isWorthwhileAfter(Duration time, int count) {
    long sent = Clock.now() - time.toNanos();
    overlap.handleResponse(new Session.Response(null, sent, null, null, null), count);
    return overlap.isWorthwhile();
  }

  /** Asks for more connections than the option allows, and returns how many are idle then. */
  private int idleAfterOpening() throws Exception {
    for (int i = 0; i <= MAX_CONNECTIONS; i++) {
      overlap.openIfAllowed().get();
    }
    return connections.idle.size();
  }
}
