package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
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
        assertEquals("lost lease \"given\": this process handed it over",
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
  void errorThatCanFollowTheCommitIsLoss() throws Exception {
    try (Connection db = connect()) {
      Connection cancelled = (Connection) Proxy.newProxyInstance(getClass().getClassLoader(),
          new Class<?>[] {Connection.class}, (_, method, values) -> {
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
