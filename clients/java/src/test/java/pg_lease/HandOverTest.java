package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** The outcomes of a hand-over. */
final class HandOverTest extends Fixture {
  @Test
  void leaseIsHandedOver() throws Exception {
    try (Connection db = connect()) {
      assertTrue(leases.run("given", TTL, lease -> {
        assertFalse(lease.handOver(db));
        assertTrue(lease.handOver(db, "it's next"));
        assertEquals("lost lease \"given\": it was handed over",
            assertThrows(Lost.class, lease::check).getMessage());
        assertThrows(Lost.class, () -> lease.handOver(db));
        lease.sleep(TTL);
      }));
      assertEquals("it's next", sql("SELECT owner FROM leases WHERE name = 'given'"));
      assertEquals(0, db.getNetworkTimeout());
    }
  }

  @Test
  void refusedHandOverChangesNothing() throws Exception {
    try (Connection db = connect();
        Lease lease = leases.acquire("refused", TTL);
        Lease several = leases.acquire(List.of("one", "two"), TTL)) {
      assertThrows(IllegalStateException.class, () -> several.handOver(db, "next"));
      assertEquals("22023", sqlState(() -> lease.handOver(db, "x".repeat(5000))));
      db.setAutoCommit(false);
      assertEquals("25001", sqlState(() -> lease.handOver(db, "next")));
      db.setAutoCommit(true);
      db.createStatement().execute("BEGIN");
      assertEquals("25001", sqlState(() -> lease.handOver(db, "next")));
    }
  }

  @Test
  void renewalDuringHandOverIsNoLoss() throws Exception {
    Leases others = named("racing");
    String hasRenewed = "SELECT query ~ 'lease_renew' AND state = 'idle' FROM pg_stat_activity"
        + " WHERE application_name = 'racing'";
    try (Connection db = connect()) {
      Connection slow = (Connection) Proxy.newProxyInstance(getClass().getClassLoader(),
          new Class<?>[] {Connection.class}, (proxy, method, values) -> {
            if (method.getName().equals("isClosed")) { // the first call after the statement
              await(hasRenewed);
              Thread.sleep(100); // for the library to read the answer to the renewal
            }
            return method.invoke(db, values);
          });
      assertTrue(others.run("given late", Duration.ofSeconds(9), lease -> {
        assertTrue(lease.handOver(slow, "next"));
        Thread.sleep(100); // an interrupt would end this
      }));
      // Finds no release. The library closes the session if it has not read the last answer.
      assertFalse(Boolean.FALSE.equals(sql(hasRenewed)));
    }
  }

  @Test
  void handOverThatIsLateOrHasNoAnswerIsLoss() throws Exception {
    try (Connection db = connect();
        Connection fenced = connect()) {
      Lease gone = leases.acquire("gone", TTL);
      sql("SELECT lease_break('gone')");
      assertThrows(Lost.class, () -> gone.handOver(db, "next"));
      assertThrows(Lost.class, gone::close);

      Lease lease = leases.acquire("unanswered", Duration.ofSeconds(5));
      fenced.setAutoCommit(false);
      lease.fence(fenced); // the hand-over waits for this transaction
      assertThrows(Lost.class, () -> lease.handOver(db, "next"));
      fenced.rollback();
      assertThrows(Lost.class, lease::close);
    }
  }

  @Test
  void errorThatCanFollowTheCommitIsLoss() throws Exception {
    try (Connection db = connect()) {
      Connection cancelled = (Connection) Proxy.newProxyInstance(getClass().getClassLoader(),
          new Class<?>[] {Connection.class}, (proxy, method, values) -> {
            if (method.getName().equals("isClosed")) { // the first call after the statement
              throw new SQLException("canceling statement due to user request", "57014");
            }
            return method.invoke(db, values);
          });
      Lease lease = leases.acquire("cancelled late", TTL);
      assertThrows(Lost.class, () -> lease.handOver(cancelled, "next"));
      assertEquals("next", sql("SELECT owner FROM leases WHERE name = 'cancelled late'"));
      assertThrows(Lost.class, lease::close);
    }
  }

  @AfterEach
  void handOverIsNotLoggedAsLoss() throws Exception {
    assertFalse(hasLogged("lost lease \"given"));
  }
}
