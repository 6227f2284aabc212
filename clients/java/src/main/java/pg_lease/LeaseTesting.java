package pg_lease;

import java.sql.SQLException;
import java.util.List;

/**
 * Aids for the tests of an application. A rollback of the test's transaction undoes no lease,
 * because the library commits on other connections. Never use these calls in production.
 */
public final class LeaseTesting {
  private static final String REASON = "a test has ended it";
  private static final String FREE = "SELECT pg_catalog.count(CASE"
      + " WHEN state OPERATOR(pg_catalog.=) 'held' THEN @.lease_release(name, owner)"
      + " ELSE @.lease_reopen(name) END) FROM @.leases"
      + " WHERE state OPERATOR(pg_catalog.=) ANY ('{held,cooling}')"
      + " AND name OPERATOR(pg_catalog.=) ANY (?::text[])";
  private static final String LIST_HELD = "SELECT ARRAY(SELECT name FROM @.leases"
      + " WHERE state OPERATOR(pg_catalog.=) ANY ('{held,cooling}')"
      + " AND COALESCE(owner, last_owner) IS NOT NULL)";
  private static final String FORGET = "SELECT pg_catalog.count(@.lease_run_forget(name, key))"
      + " FROM (SELECT DISTINCT name, key FROM @.lease_runs WHERE owner IS NOT NULL) AS run";

  private LeaseTesting() {
  }

  /**
   * Frees all leases of this role in the database, ends their cooling times, and forgets their
   * runs. Work that still has a lease from this object is told of its loss.
   */
  public static void freeAll(Leases leases) throws SQLException, InterruptedException {
    leases.tenures.loseAll(REASON);
    List<Object> names = List.of((Object[]) leases.execute(LIST_HELD));
    // The lock table of the server has limited room.
    for (int first = 0; first < names.size(); first += Statements.BATCH) {
      int end = Math.min(first + Statements.BATCH, names.size());
      leases.execute(FREE, Statements.array(names.subList(first, end)));
    }
    try {
      leases.execute(FORGET);
    } catch (SQLException error) {
      if (!Errors.has(error, "42P01")) { // a server before 1.2 has no runs
        throw error;
      }
    }
  }

  /**
   * Tells the work that has this lease of its loss, and ends the tenure on the server.
   *
   * @throws IllegalStateException if no work has the lease from this object
   */
  public static void lose(Leases leases, String name) {
    Tenure tenure = leases.tenures.find(name);
    if (tenure == null) {
      throw new IllegalStateException("this Leases object does not hold \"" + name + "\"");
    }
    tenure.lose(REASON);
    leases.tenures.release(tenure, false);
  }
}
