package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CyclicBarrier;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import javax.sql.DataSource;
import org.apache.commons.dbcp2.BasicDataSource;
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

/** The library borrows from a pool whose settings are hidden, and which the application uses. */
final class BorrowingTest extends Fixture {
  private final HikariDataSource pool = pool(3);
  private final DataSource hidden = new DelegatingDataSource(pool);
  private final Leases pooled = closing(new Leases(hidden));

  @AfterEach
  void eachConnectionIsBackAndWorks() throws Exception {
    eventually(() -> !pool.isRunning() || pool.getHikariPoolMXBean().getActiveConnections() == 0);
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
    try (Connection db = lockTable()) {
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
  void waitsLeaveConnectionForTheWorkThatTheyWaitFor(boolean isDbcp) throws Exception {
    pool.setConnectionTimeout(10_000);
    DataSource source = isDbcp ? dbcp(4) : hidden;
    // A function hides the size of the pool, so that the waits can take all connections.
    Leases shared = closing(isDbcp ? new Leases(() -> source.getConnection()) : new Leases(source));
    CyclicBarrier holders = new CyclicBarrier(4);
    inThreads(12, thread -> assertTrue(shared.run("order " + thread % 4, OPTIONS.waitFor(TTL),
        _ -> {
          holders.await();
          Thread.sleep(200); // for the waits to take their connections
          new JdbcTemplate(source).execute("SELECT 1");
        })));
  }

  @Test
  void waiterGivesTheOnlyConnectionToCallAndPolls() throws Exception {
    pool.setMaximumPoolSize(1);
    final Lease first = leases.acquire("leader", TTL);
    final Future<Lease> next = Background.start(() -> pooled.acquire("leader", TTL));
    awaitWaiters(1);
    assertTrue(pooled.run("call", TTL, Lease::check));
    first.release();
    next.get().release();
  }

  @Test
  void requestsThatHaveAllConnectionsFailWithTheCauseAndLeaderWaitsOn() throws Exception {
    DataSourceTransactionManager manager = new DataSourceTransactionManager(pool);
    final TransactionStatus transaction = manager.getTransaction(null);
    final List<Connection> taken = List.of(pool.getConnection(), pool.getConnection());
    final Future<Lease> leader = Background.start(() -> pooled.acquire("leader", TTL));
    Future<Throwable> locker = Background.start(
        () -> assertThrows(IllegalStateException.class, pooled.lock("a", TTL)::lock));
    Throwable inTransaction = assertThrows(SQLException.class, () -> pooled.acquire("b", TTL));
    for (Throwable error : List.of(inTransaction, locker.get())) {
      assertTrue(error.getMessage().contains("the pool has no free connection"));
    }
    assertThrows(TimeoutException.class, () -> leader.get(500, TimeUnit.MILLISECONDS));
    manager.rollback(transaction);
    leader.get().release();
    for (Connection db : taken) {
      db.close();
    }
  }

  @Test
  void triesAnswerTrueOrFalseInSerializablePool() throws Exception {
    pool.setTransactionIsolation("TRANSACTION_SERIALIZABLE");
    pooled.acquire("serial", TTL).release();
    Connection db = lockTable();
    final Future<Lease> late = Background.start(() -> pooled.tryAcquire("serial", TTL));
    awaitBlocked(1);
    // A grant would change the row too, but a commit may free its gate after the table.
    assertEquals(1, db.createStatement()
        .executeUpdate("UPDATE dist_lock SET owner = owner WHERE name = 'serial'"));
    db.commit();
    late.get().release();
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
    eventually(() -> pool.getHikariPoolMXBean().getThreadsAwaitingConnection() >= 2);
    first.release();
    assertEquals("free", state("first"));
    rival.get().close();
    for (Connection db : taken) {
      db.close();
    }
  }

  @Test
  void leaseInsideSpringTransactionCommitsNothingAndIsFreeAfterIt() throws Exception {
    Leases aware = closing(new Leases(new TransactionAwareDataSourceProxy(hidden)));
    DataSourceTransactionManager manager = new DataSourceTransactionManager(hidden);
    final TransactionStatus transaction = manager.getTransaction(null);
    new JdbcTemplate(hidden).execute("CREATE TABLE uncommitted ()");
    assertTrue(aware.run("inside", TTL, held -> held.fence(DataSourceUtils.getConnection(hidden))));
    assertEquals("held", state("inside"));
    manager.rollback(transaction);
    awaitState("free", "inside");
    assertNull(sql("SELECT to_regclass('uncommitted')"));
  }

  private BasicDataSource dbcp(int size) {
    BasicDataSource source = closing(new BasicDataSource());
    source.setUrl(URL);
    source.setMaxTotal(size);
    source.setMaxWait(Duration.ofSeconds(10));
    return source;
  }
}
