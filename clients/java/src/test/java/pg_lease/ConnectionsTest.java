package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.ds.PGSimpleDataSource;
import org.springframework.jdbc.datasource.DelegatingDataSource;

/** The sources of connections, and how many the library uses. */
final class ConnectionsTest extends Fixture {
  @Test
  void refusedLoginIsAnError() {
    assertEquals("28P01", refusal(url("jobs", "secret"), "wrong"));
    assertEquals("08004", refusal(url("jobs", "secret"), null));
    assertEquals("28000", refusal(url("jobs", "nobody"), null));
    assertEquals("3D000", refusal(url("missing", "app"), null));
  }

  private Object refusal(String wrong, String password) {
    Leases others = new Leases(wrong, null, password);
    return sqlState(() -> others.acquire("login", TTL));
  }

  @Test
  void dataSourceServesAsWellAsUrl() throws Exception {
    PGSimpleDataSource source = new PGSimpleDataSource();
    source.setUrl(URL);
    Leases others = closing(new Leases(source));
    assertTrue(others.run("source", TTL, _ -> assertEquals("held", state("source"))));
  }

  @Test
  void closedDataSourceFailsAtOnce() throws Exception {
    List<Connection> opened = new ArrayList<>();
    AtomicInteger refusals = new AtomicInteger();
    PGSimpleDataSource source = new PGSimpleDataSource() {
      @Override
      public Connection getConnection() throws SQLException {
        if (!opened.isEmpty()) {
          refusals.incrementAndGet();
          throw new SQLException("the data source is closed");
        }
        opened.add(super.getConnection());
        return opened.getFirst();
      }
    };
    source.setUrl(URL);
    Leases others = closing(new Leases(source));
    others.acquire("closed", TTL).close();
    opened.getFirst().close();
    assertThrows(SQLException.class, () -> others.tryAcquire("closed", TTL));
    assertEquals(1, refusals.get());
  }

  @Test
  void triesThatFollowEachOtherUseOneConnection() throws Exception {
    Leases others = named("tries");
    try (Lease lease = leases.acquire("tries", TTL)) {
      String sessions = "SELECT string_agg(pid::text, ' ') FROM pg_stat_activity"
          + " WHERE application_name = 'tries'";
      assertNull(others.tryAcquire(lease.name(), TTL));
      Object first = sql(sessions);
      assertNull(others.tryAcquire(lease.name(), TTL));
      assertEquals(first, sql(sessions));
    }
  }

  @Test
  void urlWithoutDriverIsRefusedWithoutShowingItsPassword() {
    Throwable error = assertThrows(IllegalArgumentException.class,
        () -> new Leases("jdbc:unknown:jobs?password=sesame", null, null));
    assertFalse((error + " " + error.getCause()).contains("sesame"));
  }

  @ParameterizedTest
  @ValueSource(strings = {"jdbc:postgresql:jobs?password=sesame%", "postgres://app:sesame@/jobs"})
  void logOmitsUrlThatTheDriverRejects(String wrong) throws Exception {
    Queue<String> urls = new ConcurrentLinkedQueue<>(List.of(wrong));
    Leases others = closing(new Leases(
        () -> DriverManager.getConnection(Objects.requireNonNullElse(urls.poll(), URL))));
    others.acquire("password", TTL).release();
    assertTrue(hasLogged("could not acquire"));
    assertFalse(hasLogged("sesame"));
  }

  @Test
  void transactionOfConnectionCheckDoesNotKeepRunUncommitted() throws Exception {
    Leases others = closing(new Leases(() -> {
      Connection db = connect();
      db.setAutoCommit(false);
      Session.firstValue(db, "SELECT 1");
      return db;
    }));
    Leases.Options once = OPTIONS.once("key");
    assertTrue(others.run("checked", once, _ -> assertEquals("held", state("checked"))));
    assertFalse(leases.run("checked", once, NEVER));
  }

  @Test
  void functionConnectsOnlyWhenNeededAndWithTheCurrentPassword() throws Exception {
    Queue<String> passwords = new ConcurrentLinkedQueue<>(List.of("expired", "right", "right"));
    Leases others = closing(new Leases(
        () -> DriverManager.getConnection(url("jobs", "secret"), null, passwords.remove())));
    assertEquals("28P01", sqlState(() -> others.tryAcquire("password", TTL)));
    assertTrue(others.run("password", TTL, Lease::check));
    assertTrue(others.run("password", TTL, Lease::check));
    assertEquals(1, passwords.size());
    sql("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'secret'");
    assertTrue(others.run("password", OPTIONS.keep(TTL), Lease::check));
    assertFalse(hasLogged("\"password\""));
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void waitProbesTheServerByKeepaliveWithinTenSeconds(boolean isPooled) throws Exception {
    Leases others =
        isPooled ? closing(new Leases(new DelegatingDataSource(pool(1)))) : named("probing");
    leases.acquire("probing", TTL);
    Background.start(() -> others.acquire("probing", TTL));
    awaitWaiters(1);
    Object port = sql("SELECT client_port FROM pg_stat_activity JOIN lease_waiters USING (pid)");
    // Timer 02 is keepalive. Its time has hundredths of a second, in hexadecimal.
    String socket = String.format(" *\\d+: \\w+:%04X \\S+ 01 \\S+ 02:00000[0-3].*", port);
    Path ipv6 = Path.of("/proc/net/tcp6");
    eventually(() -> Files.readAllLines(Files.exists(ipv6) ? ipv6 : Path.of("/proc/net/tcp"))
        .stream().anyMatch(line -> line.matches(socket)));
  }

  @Test
  void callsAddNoStatementsForTheirValuesAndChangeNoSetting() throws Exception {
    sql("CREATE EXTENSION IF NOT EXISTS pg_stat_statements; SELECT pg_stat_statements_reset()");
    for (int i = 0; i < 10; i++) {
      try (Lease lease = leases.acquire("counted " + i, TTL)) {
        assertNull(leases.tryAcquire(lease.name(), OPTIONS.waitFor(Duration.ofMillis(30 + i))));
      }
    }
    assertEquals(1L, sql("SELECT count(*) FROM pg_stat_statements WHERE query ~ '^CALL'"));
    assertEquals(0L, sql("SELECT count(*) FROM pg_stat_statements WHERE query ~ 'set_config'"));
  }

  @Test
  void busyConnectionPreparesItsStatementsOnlyWithoutPooler(@TempDir Path dir) throws Exception {
    assertTrue(preparesStatements(URL));
    assertFalse(preparesStatements(startPooler(dir)));
  }

  private boolean preparesStatements(String url) throws Exception {
    Connection db = DriverManager.getConnection(url);
    Leases others = closing(new Leases(() -> db));
    for (int i = 0; i < 40; i++) {
      assertTrue(others.run("prepared", Duration.ofHours(1), Lease::check));
    }
    return Session.firstValue(db, "SELECT name FROM pg_prepared_statements") != null;
  }
}
