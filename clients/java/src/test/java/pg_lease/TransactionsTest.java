package pg_lease;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;
import net.javacrumbs.shedlock.core.SimpleLock;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.support.TransactionTemplate;

/** A fence belongs to its transaction, not to the connection, which a pool lends to others. */
final class TransactionsTest extends Fixture {
  private static final long TIME_AT_FENCE = 190 * Timeouts.MILLISECOND;

  @Test
  void failedRunCanBeRepeatedAtOnceAfterTheRollbackOfFinish() throws Exception {
    Connection db = transaction(URL);
    Leases.Options twice = OPTIONS.once("key").attempts(2);
    assertThrows(ArithmeticException.class, () -> leases.run("retried", twice, lease -> {
      lease.finish(db);
      db.createStatement().execute("ROLLBACK AND CHAIN");
      throw new ArithmeticException();
    }));
    assertTrue(leases.run("retried", twice, Lease::check));
  }

  @Test
  void laterTransactionOfTheConnectionDoesNotShortenRelease() throws Exception {
    Connection db = transaction(URL);
    Connection other = transaction(URL);
    Lease lease = leases.acquire("fenced twice", TTL);
    lease.fence(db);
    db.createStatement().execute("COMMIT AND CHAIN");
    other.createStatement().execute("SELECT lease_fence('fenced twice', " + lease.token() + ")");
    long began = Clock.now();
    lease.close();
    assertTrue(Clock.now() - began > TIME_AT_FENCE);
    other.commit();
    awaitState("free", "fenced twice");
  }

  @Test
  void longWaitIsLoggedOnlyInsideTheTransactionThatKeepsReleasedLease() throws Exception {
    sql("SELECT lease_try('busy', 'elsewhere', '10 min')");
    Leases.Options longWait = OPTIONS.waitFor(Duration.ofSeconds(11));
    List<String> names = List.of("other", "twice", "committed");
    inThreads(names.size(), thread -> {
      String name = names.get(thread);
      try (Connection db = connect()) {
        db.setAutoCommit(false);
        leases.run(name, OPTIONS, lease -> lease.fence(db));
        if (name.equals("committed")) {
          db.createStatement().execute("COMMIT AND CHAIN");
        }
        assertFalse(leases.run(name.equals("twice") ? name : "busy", longWait, NEVER));
      }
    });
    String warning = "possible deadlock: an open fenced transaction still holds lease \"%s\","
        + " and a call has waited 10 s for lease \"%s\"";
    assertEquals(1, logged(warning.formatted("other", "busy")));
    assertEquals(1, logged(warning.formatted("twice", "twice")));
    assertEquals(2, logged("list of names"));
  }

  @Test
  void namesOfOneLeaseAreReleasedAsTheirFencesEnd() throws Exception {
    Connection db = transaction(URL);
    Connection other = transaction(URL);
    try (Lease lease = leases.acquire(List.of("first", "second"), SHORT_TTL)) {
      lease.fence(db);
      Session.firstValue(other, "SELECT lease_fence('second', ?)", lease.tokens().get("second"));
    }
    db.commit();
    awaitState("free", "first");
    await("SELECT state = 'held' AND renewed_at > '" + sql("SELECT now()::text") + "'"
        + " FROM leases WHERE name = 'second'");
    other.commit();
    awaitState("free", "second");
    leases.close();
    assertFalse(hasLogged("lost"));
  }

  @Test
  void eachWayOfReleasingRenewsUntilTheTransactionEnds() throws Exception {
    Leases.Options brief = new Leases.Options(Duration.ofSeconds(4));
    DataSource pool = pool(1);
    new TransactionTemplate(new DataSourceTransactionManager(pool)).execute(_ ->
        assertDoesNotThrow(() -> {
          Connection db = DataSourceUtils.getConnection(pool);
          releaseInEachWay(db, brief);
          Object now = sql("SELECT now()::text");
          await("SELECT count(*) = 7 FROM leases WHERE state = 'held'"
              + " AND renewed_at > '" + now + "'::timestamptz + '4 s'");
          return null;
        }));
    await("SELECT count(*) = 0 FROM leases WHERE state = 'held'");
    assertEquals(7L, sql("SELECT count(*) FROM leases WHERE name ~ '^way '"
        + " AND last_end = 'released'"));
    assertEquals("cooling", state("way keep"));
    assertEquals("succeeded", sql("SELECT state FROM lease_runs WHERE name = 'way run'"));
    leases.close();
    assertFalse(hasLogged("lost"));
  }

  private void releaseInEachWay(Connection db, Leases.Options brief) throws Exception {
    leases.run("way run", brief.once("key"), lease -> lease.finish(db));
    leases.run("way keep", brief.keep(Duration.ofHours(1)), lease -> lease.fence(db));
    leases.run("way sql", brief,
        lease -> Session.firstValue(db, "SELECT lease_fence('way sql', ?)", lease.token()));
    try (Lease lease = leases.acquire(List.of("way first", "way second"), brief)) {
      lease.fence(db);
    }
    LeaseLock lock = leases.lock("way lock", Duration.ofSeconds(4));
    lock.lock();
    lock.lease().fence(db);
    lock.unlock();
    SimpleLock task = new LeaseLockProvider(leases).lock(task("way task", 4, 0)).orElseThrow();
    LeaseLockProvider.lease().fence(db);
    task.unlock();
  }

  @Test
  void taskThatHasToExpireIsNotRenewedBehindItsFence() throws Exception {
    Connection db = transaction(URL);
    SimpleLock task = new LeaseLockProvider(leases).expireAtLockAtMostFor()
        .lock(task("expiring", 3, 0)).orElseThrow();
    LeaseLockProvider.lease().fence(db);
    task.unlock();
    awaitState("expired", "expiring");
  }

  @Test
  void fenceCoversEachNameWhateverTheFetchSize() throws Exception {
    Connection db = transaction(URL + "&defaultRowFetchSize=1");
    try (Lease lease = leases.acquire(List.of("a", "b", "c"), OPTIONS)) {
      lease.fence(db);
      assertEquals("55P03",
          sqlState(() -> sql("SELECT lease_release_nowait('c', '" + lease.owner() + "')")));
      db.commit();
    }
  }
}
