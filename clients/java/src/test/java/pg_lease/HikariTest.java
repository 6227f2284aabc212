package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import com.zaxxer.hikari.util.Credentials;
import example.LeaseBeans;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.locks.Lock;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.ds.PGSimpleDataSource;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.TransactionStatus;

/** The library takes the settings of HikariCP, and none of its connections. */
final class HikariTest extends Fixture {
  private final HikariDataSource pool = pool(3);

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void transactionsThatHaveAllConnectionsTakeLocks(boolean hasProxy) throws Exception {
    DataSource source = hasProxy ? new TransactionAwareDataSourceProxy(pool) : pool;
    LeaseBeans beans = new LeaseBeans();
    var registry = beans.lockRegistry(closing(beans.leases(source)));
    DataSourceTransactionManager manager = new DataSourceTransactionManager(pool);
    CyclicBarrier all = new CyclicBarrier(3);
    inThreads(3, thread -> {
      final TransactionStatus transaction = manager.getTransaction(null);
      all.await();
      Lock lock = registry.obtain("order " + thread);
      lock.lock();
      all.await();
      lock.unlock();
      manager.commit(transaction);
    });
  }

  @Test
  void connectionHasTheCurrentPasswordAndTheSettingsOfThePool() throws Exception {
    sql("GRANT app TO secret");
    pool.setJdbcUrl(URL.replaceAll("\\?.*", ""));
    pool.setUsername("secret");
    pool.setPassword("expired");
    pool.setConnectionInitSql("SET role = app; SET application_name = 'initialized'");
    final Leases others = closing(new Leases(pool));
    pool.getHikariConfigMXBean().setPassword("right");
    assertTrue(others.run("settings", TTL, _ -> assertEquals("secret", sql(
        "SELECT usename FROM pg_stat_activity WHERE application_name = 'initialized'"))));
    sql("REVOKE app FROM secret");
  }

  @ParameterizedTest
  @ValueSource(strings = {"provider", "source", "class"})
  void eachWayToConnectNeedsNoConnectionOfThePool(String way) throws Exception {
    String url = URL.replaceAll("\\?.*", "");
    pool.setJdbcUrl(way.equals("provider") ? url : null);
    pool.setMaximumPoolSize(1);
    pool.setCredentialsProvider(() -> Credentials.of("secret", "right"));
    pool.addDataSourceProperty("ApplicationName", way);
    if (way.equals("source")) {
      PGSimpleDataSource source = new PGSimpleDataSource();
      source.setUrl(url + "?ApplicationName=source");
      pool.setDataSource(source);
    } else if (way.equals("class")) {
      pool.setDataSourceClassName(PGSimpleDataSource.class.getName());
      pool.addDataSourceProperty("url", url);
    }
    closing(pool.getConnection());
    assertTrue(closing(new Leases(pool)).run("way", TTL, _ -> assertEquals(2L, sessions(way))));
  }

  @Test
  void objectForEachRequestSharesOneConnectionWhichClosesSoon() throws Exception {
    pool.addDataSourceProperty("ApplicationName", "requests");
    for (int i = 0; i < 150; i++) {
      assertTrue(new Leases(pool).run("request", TTL, Lease::check));
    }
    assertTrue(sessions("requests") <= 1);
    eventually(() -> sessions("requests") == 0);
  }

  @Test
  void callWithoutConnectionNamesTheRefusalOfTheServer() throws Exception {
    sql("CREATE ROLE single LOGIN CONNECTION LIMIT 1");
    pool.setJdbcUrl(url("jobs", "single"));
    pool.setMaximumPoolSize(1);
    closing(pool.getConnection());
    Leases others = closing(new Leases(pool));
    String message = assertThrows(SQLException.class,
        () -> others.acquire("refused", SHORT_TTL, Duration.ofMillis(1))).getMessage();
    assertTrue(message.matches(".*the pool has no free connection, and the library could not open"
        + " its own connection: .*too many connections.*; fix that, or enlarge the pool"), message);
  }

  @ParameterizedTest
  @CsvSource({"2, 50", "2, 6", "4, 6"})
  void waitsBeyondSmallPoolLogInWhereTheLimitHasRoom(int size, int limit) throws Exception {
    String role = "waiter_" + size + "_" + limit;
    sql("CREATE ROLE " + role + " LOGIN CONNECTION LIMIT " + limit);
    pool.setJdbcUrl(url("jobs", role));
    pool.setMaximumPoolSize(size);
    Leases others = closing(new Leases(pool, new LeaseSettings().waits(4)));
    List<String> names = List.of("a", "b", "c", "d");
    final Lease held = leases.acquire(names, OPTIONS);
    final List<CompletableFuture<Boolean>> runs = names.stream().map(name ->
        Background.start(() -> others.run(name, OPTIONS.waitFor(TTL), Lease::check))).toList();
    awaitWaiters(4);
    closing(pool.getConnection());
    closing(pool.getConnection());
    awaitWaiters(4);
    held.close();
    for (CompletableFuture<Boolean> run : runs) {
      assertTrue(run.get());
    }
  }

  @Test
  void leaderAndWaiterMoveToThePoolWhenOthersFillTheLimitOfTheDatabase() throws Exception {
    sql("CREATE DATABASE crowded CONNECTION LIMIT 16");
    String url = url("crowded", System.getenv("PGUSER"));
    sql(url, "CREATE EXTENSION lease; SELECT lease_try('awaited', 'elsewhere', '10 min')");
    pool.setJdbcUrl(url);
    pool.setMaximumPoolSize(4);
    pool.getConnection().close();
    Leases others = closing(new Leases(pool));
    final Lease leader = others.acquire("leader", TTL);
    final CompletableFuture<Lease> waiter = Background.start(() -> others.acquire("awaited", TTL));
    String isQueued = "SELECT count(*) = 1 FROM lease_waiters WHERE kind = 'acquire'";
    await(url, isQueued);
    assertEquals(0, pool.getHikariPoolMXBean().getActiveConnections());

    for (int i = 0; i < 6; i++) {
      transaction(url);
    }
    await("SELECT count(*) = 0 FROM pg_stat_activity"
        + " WHERE datname = 'crowded' AND application_name = 'pg_lease'");
    await(url, isQueued);
    assertEquals(2, pool.getHikariPoolMXBean().getActiveConnections());
    sql(url, "SELECT lease_release('awaited', 'elsewhere')");
    waiter.get().release();
    leader.release();
  }

  @Test
  void countUnderGenerousLimitDoesNotStartThePool() throws Exception {
    sql("CREATE ROLE standby LOGIN CONNECTION LIMIT 60");
    pool.setJdbcUrl(url("jobs", "standby"));
    Pool source = new Pool(pool);
    Session waiting = source.connect(Source.Preference.DEFAULT, 10);
    closing(waiting::disconnect);
    Connections connections = new Connections(source, 1);
    connections.addTenures(1);
    new LimitCheck(connections).run();
    connections.outdate(); // This stops further checks.
    assertFalse(pool.isRunning());
  }

  @Test
  void plainPoolReplacesDataSourceThatReadsThreadLocal() throws Exception {
    ThreadLocal<String> tenant = new ThreadLocal<>();
    DataSource byTenant = new DelegatingDataSource(pool) {
      @Override
      public Connection getConnection() throws SQLException {
        Objects.requireNonNull(tenant.get(), "no tenant");
        return super.getConnection();
      }
    };
    tenant.set("acme");
    Leases routed = closing(new Leases(byTenant));
    assertEquals("no tenant",
        assertThrows(SQLException.class, () -> routed.tryAcquire("tenant", TTL)).getMessage());
    assertTrue(closing(new Leases(pool)).run("tenant", TTL, lease -> {
      try (Connection db = byTenant.getConnection()) {
        db.setAutoCommit(false);
        lease.fence(db);
        db.commit();
      }
    }));
  }

  @Test
  void propertyThatIsNoStringCountsAsInOlderPool() throws Exception {
    String path = "/usr/share/java/HikariCP.jar:" + CLASS_PATH;
    assertEquals("2\n", output(java(path, NumberAsName.class.getName(), URL)));
  }

  static final class NumberAsName {
    public static void main(String[] arguments) throws Exception {
      HikariDataSource pool = new HikariDataSource();
      pool.setJdbcUrl(arguments[0]);
      pool.setMaximumPoolSize(1);
      pool.addDataSourceProperty("ApplicationName", 42);
      pool.getConnection();
      new Leases(pool).run("number", TTL, _ -> System.out.println(sessions("42")));
    }
  }

  @Test
  void debiansDriverAbortsBorrowedConnection() throws Exception {
    String path = "/usr/share/java/postgresql.jar:" + CLASS_PATH;
    String output = output(java(path, Abort.class.getName(), URL));
    assertTrue(output.lines().anyMatch("closed: true"::equals), output); // HikariCP logs, too.
  }

  static final class Abort {
    void main(String[] arguments) throws Exception {
      HikariDataSource pool = new HikariDataSource();
      pool.setJdbcUrl(arguments[0]);
      pool.setMaximumPoolSize(1);
      Connection borrowed = pool.getConnection();
      Connection physical = (Connection) Session.driverOf(borrowed);
      Session session = Session.of(borrowed, /* mayBePooled= */ true);
      session.isUnusable = true;
      session.disconnect();
      IO.println("closed: " + physical.isClosed());
    }
  }

  private static long sessions(String application) throws SQLException {
    return (Long) sql(
        "SELECT count(*) FROM pg_stat_activity WHERE application_name = '" + application + "'");
  }
}
