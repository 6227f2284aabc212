package pg_lease;

import static java.util.stream.Collectors.joining;

import java.sql.SQLException;
import java.util.Collections;
import java.util.List;
import java.util.stream.Stream;

/**
 * Which functions an installation has, and which of them a role may not execute. It lets a call
 * fail before its job starts, instead of at the first renewal. Objects are immutable.
 *
 * @param schema the quoted name of the installation's schema
 * @param role the quoted name of the role
 * @param present the name of each function that was found, including a user's overloads
 * @param denied the signature of each of those that the role may not execute
 */
record Privileges(String schema, String role, List<String> present, List<String> denied) {
  // These lists have what the library calls once a lease is granted, also through other functions.
  static final List<String> FOR_LEASE = List.of(
      "lease_token(text, text)",
      "lease_recovery_end()",
      "lease_renew(text, text, interval, bigint)",
      "lease_renew_each(text[], text[], interval[], bigint[])",
      "lease_release(text, text, interval, bigint)",
      "lease_release_nowait(text, text, interval, bigint)");
  static final List<String> FOR_SEVERAL = forLeaseAnd("lease_renew_all(text[], text, interval)");
  static final List<String> FOR_RUN = forLeaseAnd("lease_run_finish(text, bigint, boolean, text)",
      "lease_fence(text, bigint)", "dist_lock_prepare_write(text, bigint)");
  // Without these, each call is sent alone.
  private static final List<String> FOR_BATCHES = List.of(
      "lease_try_each(text[], text[], interval[])",
      "lease_release_each(text[], text[], interval[])");

  /** The names to look up, as an array literal. */
  static final String NAMES = Stream.of(FOR_SEVERAL, FOR_RUN, FOR_BATCHES).flatMap(List::stream)
      .map(Privileges::name).distinct().collect(joining(",", "{", "}"));

  private static List<String> forLeaseAnd(String... more) {
    return Stream.concat(FOR_LEASE.stream(), Stream.of(more)).toList();
  }

  private static String name(String signature) {
    return signature.substring(0, signature.indexOf('('));
  }

  boolean mayBatch() {
    return denied.isEmpty() || Collections.disjoint(denied, FOR_BATCHES);
  }

  /** Returns the error for a call that needs these functions, or null if it may go ahead. */
  SQLException refusal(List<String> needed) {
    if (!present.contains("lease_try_each")) {
      return new SQLException("the database needs lease 1.3 or later: run ALTER EXTENSION lease"
          + " UPDATE, or the current lease-hosted-plain.sql", "42704");
    }
    if (denied.isEmpty() || Collections.disjoint(denied, needed)) {
      return null;
    }
    return new SQLException("the role lacks privileges: run GRANT EXECUTE ON FUNCTION "
        + needed.stream().filter(denied::contains).map(this::forGrant).collect(joining(", "))
        + " TO " + role, "42501");
  }

  /** Returns the error for a role that may not read the view leases. */
  SQLException refusalOfView(SQLException cause) {
    return new SQLException("the role lacks privileges: run GRANT SELECT ON " + schema
        + ".leases TO " + role, "42501", cause);
  }

  /** GRANT needs the argument types only if the name is overloaded. */
  private String forGrant(String signature) {
    String name = name(signature);
    return schema + "." + (Collections.frequency(present, name) > 1 ? signature : name);
  }
}
