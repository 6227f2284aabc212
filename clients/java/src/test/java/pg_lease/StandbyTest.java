package pg_lease;

import static org.junit.jupiter.api.Assertions.assertThrows;

import java.sql.SQLException;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** Commits that wait for a missing standby. The conformance tests have the other cases. */
class StandbyTest extends Fixture {
  private static void setStandby(String name) throws Exception {
    sql("ALTER SYSTEM SET synchronous_standby_names = '" + name + "'");
    sql("SELECT pg_reload_conf()");
    await("SELECT current_setting('synchronous_standby_names') = '" + name + "'");
    sql("CHECKPOINT"); // The setting takes effect once the checkpointer has read it.
  }

  @AfterEach
  void resumeCommits() throws Exception {
    setStandby("");
  }

  @Test
  void queryTimeoutOfTheDriverStartsNoJob() throws Exception {
    Leases impatient = closing(new Leases(URL + "&queryTimeout=1", null, null));
    setStandby("missing");
    assertThrows(SQLException.class, () -> impatient.run("job", SHORT_TTL, NEVER));
  }
}
