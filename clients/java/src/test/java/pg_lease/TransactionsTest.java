package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;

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
    try (Lease lease = leases.acquire(List.of("first", "second"), OPTIONS)) {
      lease.fence(db);
      Session.firstValue(other, "SELECT lease_fence('second', ?)", lease.tokens().get("second"));
    }
    db.commit();
    awaitState("free", "first");
    assertEquals("held", state("second"));
    other.commit();
    awaitState("free", "second");
    leases.close();
    assertFalse(hasLogged("lost"));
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
