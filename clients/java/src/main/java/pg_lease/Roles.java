package pg_lease;

import java.sql.SQLException;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import pg_lease.Connections.Purpose;

/** Finds out whether the server refuses a lease only because another role has acquired it. */
final class Roles {
  private Roles() {
  }

  /** Returns a reason for each tenure whose role this session lacks, or none after an error. */
  static Map<Tenure, String> explain(Session session, long until, List<Tenure> refused) {
    try {
      return query(session, until, refused, false);
    } catch (SQLException _) {
      return Map.of(); // The losses are still reported, without a specific reason.
    }
  }

  /** Returns why the server has refused a fence. After a change of role, new calls reconnect. */
  static String explainFence(Tenure tenure, SQLException refusal) {
    String reason = Errors.oneLine(refusal);
    if (reason.contains("whose privileges")) { // All refused fences have the same SQLSTATE.
      reason = explainOne(tenure, true).orElse(reason);
      tenure.components.connections.outdate();
    }
    return reason;
  }

  /** Returns the reason for one tenure, if its role is the cause. */
  static Optional<String> explainOne(Tenure tenure, boolean includesOwnRole) {
    long until = Clock.now() + Timeouts.ROLE_LOOKUP_TIMEOUT;
    try {
      return Optional.ofNullable(Interruption.defer(() -> tenure.components.calls.use(Purpose.CALL,
          until, tenure.timeouts.renewalConnectTimeout(),
          session -> query(session, until, List.of(tenure), includesOwnRole).get(tenure))));
    } catch (SQLException _) {
      return Optional.empty();
    }
  }

  private static Map<Tenure, String> query(Session session, long until, List<Tenure> tenures,
      boolean includesOwnRole) throws SQLException {
    Object[] roles = (Object[]) session.execute(until, Sql.HOLDER_ROLES,
        Statements.array(tenures, tenure -> tenure.names.getFirst()),
        Statements.array(tenures, tenure -> tenure.tokens.get(tenure.names.getFirst())),
        includesOwnRole).value();
    Map<Tenure, String> reasons = new HashMap<>();
    for (int i = 0; i < roles.length; i++) {
      if (roles[i] != null) {
        reasons.put(tenures.get(i), "it was acquired by role \"" + roles[i]
            + "\", but the connection has another role:"
            + " give all connections the same role with ALTER ROLE .. SET role");
      }
    }
    return reasons;
  }
}
