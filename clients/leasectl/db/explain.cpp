#include "leasectl/db/explain.hpp"

#include "leasectl/text/log.hpp"
#include "leasectl/text/quoting.hpp"

#include <algorithm>

namespace leasectl {

namespace {

// These queries avoid CASE x WHEN, which would look up its operator in search_path.
constexpr const char *lease_query =
    "SELECT l.state,"
    " CASE WHEN l.state OPERATOR(pg_catalog.=) 'held' THEN l.owner ELSE l.last_owner END, l.role,"
    " pg_catalog.to_char(l.acquired_at, 'YYYY-MM-DD HH24:MI:SSOF'),"
    " pg_catalog.to_char(l.expiry, 'YYYY-MM-DD HH24:MI:SSOF')"
    " FROM @.leases AS l WHERE l.name OPERATOR(pg_catalog.=) $1";

constexpr const char *recovery_query =
    "SELECT pg_catalog.to_char(r.until, 'YYYY-MM-DD HH24:MI:SSOF')"
    " FROM @.lease_recovery_end() AS r (until) WHERE r.until IS NOT NULL";

constexpr const char *grants_query =
    "SELECT pg_catalog.format('GRANT USAGE ON SCHEMA %I TO %I', n.nspname, current_user)"
    " FROM pg_catalog.pg_namespace AS n"
    " WHERE pg_catalog.quote_ident(n.nspname) OPERATOR(pg_catalog.=) $2"
    " AND NOT pg_catalog.has_schema_privilege(n.oid, 'USAGE')"
    " UNION ALL "
    "SELECT pg_catalog.format('GRANT EXECUTE ON ROUTINE %I.%I TO %I', n.nspname, p.proname,"
    " current_user)"
    " FROM pg_catalog.pg_namespace AS n"
    " JOIN pg_catalog.pg_proc AS p ON p.pronamespace OPERATOR(pg_catalog.=) n.oid"
    " WHERE pg_catalog.quote_ident(n.nspname) OPERATOR(pg_catalog.=) $2"
    " AND p.proname OPERATOR(pg_catalog.=) ANY ($1::pg_catalog.name[])"
    " AND NOT pg_catalog.has_function_privilege(p.oid, 'EXECUTE')"
    " UNION ALL "
    "SELECT pg_catalog.format('GRANT %s ON %I.%I TO %I', kind, n.nspname, v.relname, current_user)"
    " FROM pg_catalog.pg_namespace AS n"
    " JOIN pg_catalog.pg_class AS v ON v.relnamespace OPERATOR(pg_catalog.=) n.oid,"
    " pg_catalog.unnest(CASE"
    "  WHEN v.relname OPERATOR(pg_catalog.=) 'dist_lock_new_run' THEN ARRAY['INSERT']"
    "  WHEN v.relname OPERATOR(pg_catalog.=) 'dist_lock_held_run' THEN ARRAY['SELECT', 'UPDATE']"
    "  WHEN v.relname OPERATOR(pg_catalog.=) 'dist_lock_own_run' THEN ARRAY['SELECT', 'DELETE']"
    "  ELSE ARRAY['SELECT'] END) AS kind"
    " WHERE pg_catalog.quote_ident(n.nspname) OPERATOR(pg_catalog.=) $2"
    " AND v.relname OPERATOR(pg_catalog.=) ANY ($1::pg_catalog.name[])"
    " AND NOT pg_catalog.has_table_privilege(v.oid, kind)";

constexpr const char *admit_query =
    "SELECT pg_catalog.format('CALL lease_internal.admit(%L)', current_user)"
    " FROM pg_catalog.pg_proc WHERE proname OPERATOR(pg_catalog.=) 'admit'"
    " AND pronamespace OPERATOR(pg_catalog.=) pg_catalog.to_regnamespace('lease_internal')"
    " AND ($1 OR NOT pg_catalog.has_schema_privilege(pronamespace, 'USAGE'))";

// Returns no rows if the server returns an error or does not respond in time.
std::vector<Row> exec(Session &session, const std::string &sql,
                      const std::vector<Value> &parameters) {
    if (session.state() != Session::State::idle)
        return {};
    session.send({sql, parameters}, boot_now() + advice_timeout);
    Poller poller;
    for (;;) {
        if (const std::optional<Response> response = session.advance())
            return response->rows;
        poller.wait({session.poll_fd()}, session.deadline());
    }
}

// Describes the holder. The view hides the owner from roles that may not see it.
std::string holder(const Row &lease) {
    const std::string role = lease[2] ? "role " + quoted(*lease[2]) : "";
    if (!lease[1])
        return role.empty() ? "an unknown role" : role;
    return "owner " + quoted(*lease[1]) + (role.empty() ? "" : ", " + role);
}

// Returns false if the lease is available now.
bool explain_conflict(Session &session, const std::string &name) {
    const std::vector<Row> rows = exec(session, lease_query, {name});
    const std::string state = rows.empty() ? "" : rows[0][0].value_or("");
    if (state == "held") {
        say(quoted(name) + " is held by " + holder(rows[0]) + ", since " +
            rows[0][3].value_or("an unknown time"));
    } else if (state == "cooling") {
        say(quoted(name) + " is cooling (released, but kept unavailable) until " +
            rows[0][4].value_or("infinity") + ", acquired at " +
            rows[0][3].value_or("an unknown time") + " by " + holder(rows[0]));
        say("to make it available now, run: leasectl reopen " + shell_operands({name}));
    } else {
        return false;
    }
    return true;
}

// The hosted script also needs privileges on internal objects. admit() grants those and all others,
// except for the privilege to purge.
void prefer_admit(Session &session, std::vector<Row> &grants) {
    const auto usual = std::stable_partition(grants.begin(), grants.end(), [](const Row &grant) {
        return grant[0]->contains(".lease_purge");
    });
    const std::vector<Row> admit = exec(session, admit_query, {usual == grants.end() ? "f" : "t"});
    if (admit.empty())
        return;
    grants.erase(usual, grants.end());
    grants.push_back(admit[0]);
}

} // namespace

void explain_conflict(Session &session, const std::vector<std::string> &names) {
    bool is_explained = false;
    for (const std::string &name : names)
        is_explained = explain_conflict(session, name) || is_explained;
    if (!is_explained)
        say(quoted(names.front()) + (names.size() > 1 ? " or another lease" : "") +
            " was in use by another session; try again, or run: leasectl waiters");
}

std::optional<std::string> find_recovery_period(Session &session) {
    const std::vector<Row> rows = exec(session, recovery_query, {});
    if (rows.empty())
        return std::nullopt;
    return "the database has just recovered; leases are granted again at " +
           rows[0][0].value_or("");
}

void suggest_grants(Session &session, const std::string &objects) {
    std::vector<Row> commands =
        exec(session, grants_query, {"{" + objects + "}", session.schema()});
    if (!session.is_extension() && objects != "lease_break")
        prefer_admit(session, commands);
    for (const Row &each : commands)
        say("to allow this, an administrator can run: " + printable(each[0].value_or("")));
}

} // namespace leasectl
