package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import net.javacrumbs.shedlock.core.DefaultLockingTaskExecutor;

/** What the tests with a promoted standby share. */
abstract class FailoverFixture extends Fixture {
  static final String PERIOD = "the server grants no leases for another ";

  Server server;
  String url;

  /** Promotes a new standby, whose period has that many seconds. */
  final void failOver(int seconds) throws Exception {
    server = closing(Server.standby());
    url = Server.url(server);
    server.control("promote");
    setPeriod(seconds);
    assertInPeriod();
  }

  private void setPeriod(int seconds) throws Exception {
    if (sql(url, "SELECT to_regnamespace('lease_internal')") != null) {
      sql(url, "CALL lease_internal.configure('failover_grace', '" + seconds + " s')");
    } else {
      server.configure("lease.failover_grace = " + seconds + "s");
      await(url, "SELECT current_setting('lease.failover_grace')::interval = '" + seconds + " s'"
          + " FROM lease_recovery_end()");
    }
  }

  final boolean isInPeriod() throws Exception {
    return sql(url, "SELECT lease_recovery_end()") != null;
  }

  final void assertInPeriod() throws Exception {
    assertEquals(true, isInPeriod());
  }

  final Leases machine() {
    return closing(new Leases(url, null, null));
  }

  /** Lets ShedLock execute a task that takes no time, and returns whether it has run. */
  static boolean runs(Leases machine, String name, int least) {
    AtomicBoolean hasRun = new AtomicBoolean();
    new DefaultLockingTaskExecutor(new LeaseLockProvider(machine))
        .executeWithLock((Runnable) () -> hasRun.set(true), task(name, 30, least));
    return hasRun.get();
  }

  static Future<Boolean> start(Leases machine, String name, int least) {
    return Background.start(() -> runs(machine, name, least));
  }

  final void awaitDelay(String name) throws Exception {
    eventually(() -> hasLogged("lease \"" + name + "\" is delayed: " + PERIOD));
  }
}
