package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Future;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.TransactionStatus;

/** The library on a pool of HikariCP that the application uses, too. */
final class PoolTest extends Fixture {
  private final HikariDataSource pool = pool(3);
  private final Leases pooled = closing(new Leases(pool));

  @AfterEach
  void eachConnectionIsBackAndWorks() throws Exception {
    eventually(() -> pool.getHikariPoolMXBean().getActiveConnections() == 0);
    for (int i = 0; i < pool.getMaximumPoolSize(); i++) {
      assertTrue(closing(pool.getConnection()).isValid(0));
    }
  }

  @Test
  void errorsAndTimedWaitsCostNoConnection() throws Exception {
    leases.acquire("busy", TTL);
    for (int i = 0; i < 10; i++) {
      assertEquals("22023", sqlState(() -> pooled.tryAcquire("", TTL)));
      assertNull(pooled.tryAcquire("busy", OPTIONS.waitFor(Duration.ofMillis(20))));
    }
  }

  @Test
  void lateAnswersCostNoConnection() throws Exception {
    try (Connection db = transaction(URL)) {
      db.createStatement().execute("LOCK TABLE dist_lock");
      inThreads(3, thread -> assertEquals("08006",
          sqlState(() -> pooled.tryAcquire("late " + thread, Duration.ofSeconds(1)))));
    }
  }

  @Test
  void interruptedWaitsCostNoConnection() throws Exception {
    leases.acquire("busy", TTL);
    for (int i = 0; i < 4; i++) {
      interruptWhenQueued();
      assertThrows(InterruptedException.class, () -> pooled.acquire("busy", TTL));
      awaitWaiters(0);
    }
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void waitsLeaveConnectionForTheWorkThatTheyWaitFor(boolean hasProxy) throws Exception {
    pool.setConnectionTimeout(5000);
    Leases shared = hasProxy ? closing(new Leases(new DelegatingDataSource(pool))) : pooled;
    inThreads(12, thread -> assertTrue(shared.run("order " + thread % 4, OPTIONS.waitFor(TTL),
        lease -> new JdbcTemplate(pool).execute("SELECT pg_sleep(0.1)"))));
  }

  @Test
  void leasesAreRenewedAndReleasedWhileThePoolIsExhausted() throws Exception {
    final Lease first = pooled.acquire("first", SHORT_TTL);
    Lease second = pooled.acquire("second", TTL);
    final List<Connection> taken = List.of(pool.getConnection(), pool.getConnection());
    second.release();
    assertEquals("free", state("second"));
    await("SELECT renewed_at > acquired_at FROM leases WHERE name = 'first'");
    final Future<Connection> rival = Background.start(pool::getConnection);
    eventually(() -> pool.getHikariPoolMXBean().getThreadsAwaitingConnection() == 2);
    first.release();
    assertEquals("free", state("first"));
    rival.get().close();
    for (Connection db : taken) {
      db.close();
    }
  }

  @Test
  void leaseInsideSpringTransactionCommitsNothingAndIsFreeAfterIt() throws Exception {
    Leases aware = closing(new Leases(new TransactionAwareDataSourceProxy(pool)));
    DataSourceTransactionManager manager = new DataSourceTransactionManager(pool);
    final TransactionStatus transaction = manager.getTransaction(null);
    new JdbcTemplate(pool).execute("CREATE TABLE uncommitted ()");
    assertTrue(aware.run("inside", TTL, lease -> lease.fence(DataSourceUtils.getConnection(pool))));
    assertEquals("held", state("inside"));
    manager.rollback(transaction);
    awaitState("free", "inside");
    assertNull(sql("SELECT to_regclass('uncommitted')"));
  }
}
