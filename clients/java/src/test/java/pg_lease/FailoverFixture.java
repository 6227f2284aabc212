package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;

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

  final void setPeriod(int seconds) throws Exception {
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

  final void awaitDelay(String name) throws Exception {
    eventually(() -> hasLogged("lease \"" + name + "\" is delayed: " + PERIOD));
  }
}
