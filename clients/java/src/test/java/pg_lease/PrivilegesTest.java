package pg_lease;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Roles that may execute only some of the functions. */
final class PrivilegesTest extends Fixture {
  private static final String ADVICE = "the role lacks privileges: run ";

  private final String app = url("restricted", "app");
  private final Leases restricted = closing(new Leases(app, null, null));
  private String admin;

  @BeforeEach
  void createDatabase() throws Exception {
    admin = database("restricted");
  }

  /** Returns the GRANT that the refusal names. */
  private static String refusal(Leases leases, List<String> names, Leases.Options options) {
    SQLException error = assertThrows(SQLException.class, () -> leases.run(names, options, NEVER));
    assertEquals("42501", error.getSQLState());
    assertTrue(error.getMessage().startsWith(ADVICE), error.getMessage());
    return error.getMessage().substring(ADVICE.length());
  }

  private void revoke(String functions) throws SQLException {
    sql(admin, "REVOKE EXECUTE ON FUNCTION " + functions + " FROM PUBLIC");
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void eachNeededFunctionIsNamedBeforeTheJob(boolean isHosted) throws Exception {
    sql(admin, isHosted
        ? Files.readString(Path.of("../../sql/lease-hosted-plain.sql")) : "CREATE EXTENSION lease");
    for (String function : List.of("lease_token", "lease_recovery_end", "lease_renew",
        "lease_renew_each", "lease_release", "lease_release_nowait", "lease_renew_all",
        "lease_run_finish", "lease_fence", "dist_lock_prepare_write")) {
      revoke(function);
      Leases fresh = closing(new Leases(app, null, null));
      boolean isForSeveral = function.equals("lease_renew_all");
      List<String> names = isForSeveral ? List.of("a", "b") : List.of("a");
      Leases.Options options = isForSeveral ? OPTIONS.waitFor(TTL) : OPTIONS.once(function);
      String grant = refusal(fresh, names, options);
      assertEquals("GRANT EXECUTE ON FUNCTION public." + function + " TO app", grant);
      sql(admin, grant);
      assertTrue(fresh.run(names, options, Lease::check));
    }
  }

  @Test
  void grantWorksWithOddNamesAndOverloads() throws Exception {
    sql(admin, "CREATE SCHEMA \"Our Locks\"; CREATE EXTENSION lease SCHEMA \"Our Locks\";"
        + " CREATE ROLE \"App-1\" LOGIN; GRANT USAGE ON SCHEMA \"Our Locks\" TO PUBLIC;"
        + " CREATE FUNCTION \"Our Locks\".lease_renew(int) RETURNS int RETURN 1");
    revoke("\"Our Locks\".lease_renew(int), \"Our Locks\".lease_renew_each,"
        + " \"Our Locks\".lease_renew(text, text, interval, bigint)");
    Leases odd = closing(new Leases(url("restricted", "App-1"), null, null));
    sql(admin, refusal(odd, List.of("job"), OPTIONS));
    assertTrue(odd.run("job", TTL, Lease::check));
  }

  @Test
  void grantCountsAlsoIfTheObjectHasSeenItsLackBefore() throws Exception {
    sql(admin, "CREATE EXTENSION lease");
    revoke("lease_renew_all");
    assertTrue(restricted.run("a", TTL, Lease::check));
    sql(admin, "GRANT EXECUTE ON FUNCTION lease_renew_all TO app");
    assertTrue(restricted.run(List.of("a", "b"), TTL, Lease::check));
  }

  @Test
  void refusalOfNewJobsLeavesRunningJobItsLease() throws Exception {
    sql(admin, "CREATE EXTENSION lease");
    assertTrue(restricted.run("running", Duration.ofSeconds(3), lease -> {
      revoke("lease_token");
      assertEquals("42501", sqlState(() -> restricted.run("new", TTL, NEVER)));
      refusal(restricted, List.of("new"), OPTIONS);
      Object now = sql("SELECT now()::text");
      await(admin, "SELECT renewed_at > '" + now + "' FROM dist_lock WHERE name = 'running'");
    }));
    assertEquals("free", sql(admin, "SELECT state FROM leases WHERE name = 'running'"));
  }

  @Test
  void singleLeasesNeedNoFunctionsForBatchesOrSeveralNames() throws Exception {
    sql(admin, "CREATE EXTENSION lease");
    revoke("lease_try_each, lease_release_each, lease_renew_all");
    Connection db = transaction(app);
    restricted.run("fenced", TTL, lease -> lease.fence(db));
    db.commit();
    await(admin, "SELECT state = 'free' FROM leases WHERE name = 'fenced'");

    inThreads(12, thread -> assertTrue(restricted.run("job " + thread, TTL, Lease::check)));

    // A renewal confirms a grant that comes after a third of the TTL.
    sql(admin, "SELECT lease_try('late', 'other', '2 s')");
    restricted.acquire("late", Duration.ofSeconds(3)).release();
    assertFalse(Files.readString(Path.of(System.getenv("LEASE_LOG")))
        .matches("(?s).*permission denied for function lease_(try|release)_each.*"));
  }
}
