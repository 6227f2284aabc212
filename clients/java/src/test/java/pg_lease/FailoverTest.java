package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.springframework.jdbc.datasource.DelegatingDataSource;

/** Calls in the recovery period of a promoted standby. The conformance tests have more. */
final class FailoverTest extends FailoverFixture {
  @Test
  void delayedJobHoldsNoConnectionAndCountsFromWhenItWasDue() throws Exception {
    failOver(5);
    HikariDataSource pool = pool(2);
    pool.setJdbcUrl(url);
    Leases borrowing = closing(new Leases(new DelegatingDataSource(pool)));
    Leases.Options options = OPTIONS.oncePer(Duration.ofSeconds(1)).keep(TTL);
    final Future<Boolean> periodic =
        Background.start(() -> borrowing.run("periodic", options, Lease::check));
    awaitDelay("periodic");
    eventually(() -> pool.getHikariPoolMXBean().getActiveConnections() == 0);
    assertInPeriod();
    assertTrue(periodic.get());
    assertEquals(true, sql(url, "SELECT period_end < acquired_at AND expiry <= period_end + '30 s'"
        + " FROM lease_runs JOIN leases USING (name) WHERE name = 'periodic'"));
  }

  @Test
  void callsWithoutAnExceptionLogThePeriodOnce() throws Exception {
    failOver(30);
    Leases machine = machine();
    assertThrows(NotAcquired.class, () -> machine.acquire("a", TTL, Duration.ZERO));
    assertEquals(0, logged(""));
    assertFalse(machine.lock("a", TTL).tryLock());
    assertNull(machine.tryAcquire(List.of("a", "b"), TTL));
    inThreads(8, _ -> assertNull(machine().tryAcquire("b", TTL)));
    assertEquals(1, logged("lease \"a\" was not acquired: " + PERIOD));
    assertEquals(1, logged(""));
    assertInPeriod();
  }

  @Test
  void waitThatOutlastsItsServerNamesThePeriod() throws Exception {
    Server old = closing(Server.primary());
    Server next = closing(Server.standbyOf(old));
    next.control("promote");
    sql(Server.url(old), "SELECT lease_try('awaited', 'other', '1 min')");
    Leases machine = closing(new Leases(Server.url(old, next), null, null));
    final Future<NotAcquired> error = Background.start(() -> assertThrows(NotAcquired.class,
        () -> machine.acquire("awaited", TTL, Duration.ofSeconds(5))));
    await(Server.url(old), "SELECT count(*) = 1 FROM lease_waiters");
    old.control("stop", "-m", "immediate");
    assertTrue(error.get().getMessage().contains(PERIOD), error.get().getMessage());
  }
}
