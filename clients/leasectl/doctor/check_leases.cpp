// Finds leases that need attention.

#include "leasectl/doctor/examination.hpp"
#include "leasectl/text/quoting.hpp"

namespace leasectl {

namespace {

// Append this to a timestamp to test whether it is recent. Expired tenures and late renewals cause
// warnings for a week, which covers a weekend without reporting a one-off lease forever.
const std::string is_recent = " OPERATOR(pg_catalog.>) (pg_catalog.clock_timestamp()"
                              " OPERATOR(pg_catalog.-) '7 days'::pg_catalog.interval)";

// A prepared transaction has no process, like a waiter that polls. It holds the gates of its
// leases, and the lock on its own transaction ID. The tag of a gate has the first 8 bytes of the
// SHA-256 of the name. The hosted script has an advisory lock instead, and its first version a row
// lock.
constexpr const char *fences_query =
    "SELECT name, pg_catalog.format('%s, open since %s, has %s the lease: until it ends, no other"
    " owner can acquire it, and releases and breaks wait; %s', who, since, CASE"
    " WHEN kind OPERATOR(pg_catalog.=) 'fence' THEN 'fenced' ELSE 'locked' END, remedy),"
    " pg_catalog.count(*) OVER () FROM ("
    "SELECT name, kind, since, pg_catalog.format('a transaction of process %s', pid) AS who,"
    " pg_catalog.format('if it hangs, run: SELECT pg_terminate_backend(%s)', pid) AS remedy"
    " FROM @.lease_waiters WHERE pid IS NOT NULL AND (kind OPERATOR(pg_catalog.=) 'fence'"
    " OR kind OPERATOR(pg_catalog.=) 'busy')"
    " UNION "
    "SELECT name, pg_catalog.min(kind), p.prepared, pg_catalog.format('the prepared transaction "
    "%L', p.gid),"
    " 'finish it with COMMIT PREPARED or ROLLBACK PREPARED'"
    " FROM (SELECT w.name, w.kind, l.virtualtransaction"
    "  FROM @.lease_waiters AS w JOIN pg_catalog.pg_locks AS l"
    "  ON l.objsubid OPERATOR(pg_catalog.=) 27649 AND l.pid IS NULL AND w.pid IS NULL"
    "  AND w.kind OPERATOR(pg_catalog.<>) 'acquire'"
    "  AND (pg_catalog.oidsend(l.classid) OPERATOR(pg_catalog.||) pg_catalog.oidsend(l.objid))"
    "  OPERATOR(pg_catalog.=) pg_catalog.substr(pg_catalog.sha256("
    "   pg_catalog.convert_to(w.name, pg_catalog.getdatabaseencoding())), 1, 8)"
    "  UNION SELECT NULL, CASE WHEN mode OPERATOR(pg_catalog.=) 'ShareLock' THEN 'fence'"
    "  ELSE 'busy' END, virtualtransaction FROM pg_catalog.pg_locks WHERE pid IS NULL"
    "  AND locktype OPERATOR(pg_catalog.=) 'advisory' AND objsubid OPERATOR(pg_catalog.=) 1"
    "  AND (classid::pg_catalog.int8 OPERATOR(pg_catalog.>>) 16) OPERATOR(pg_catalog.=) 19525"
    "  UNION SELECT NULL, 'busy', virtualtransaction FROM pg_catalog.pg_locks"
    "  WHERE pid IS NULL AND mode OPERATOR(pg_catalog.=) 'RowShareLock'"
    "  AND relation OPERATOR(pg_catalog.=) pg_catalog.to_regclass('lease_internal.gate')) AS gate"
    " JOIN pg_catalog.pg_locks AS xid ON xid.pid IS NULL"
    "  AND xid.virtualtransaction OPERATOR(pg_catalog.=) gate.virtualtransaction"
    " JOIN pg_catalog.pg_prepared_xacts AS p"
    "  ON p.transaction OPERATOR(pg_catalog.=) xid.transactionid"
    "  AND p.database OPERATOR(pg_catalog.=) pg_catalog.current_database()"
    " GROUP BY name, p.prepared, p.gid) AS f"
    " WHERE since OPERATOR(pg_catalog.<) (pg_catalog.clock_timestamp()"
    "  OPERATOR(pg_catalog.-) '1 minute'::pg_catalog.interval)"
    " ORDER BY since, who LIMIT 20";

// Returns a row if a million leases are idle, with the most common prefix in a sample of their
// names. A prefix ends with a separator, or before a final number. Of those that are about equally
// common, the longest one has the fewest names of jobs, but one with a year would soon be outdated.
// NULL: no prefix has a tenth of the names.
constexpr const char *idle_prefix_query = R"(
    WITH sample AS (
        SELECT * FROM (SELECT name, row_number() OVER () AS number FROM @.leases
                       WHERE state IN ('free', 'expired') LIMIT 1000000) AS idle
        WHERE (1000000 - number) % 997 = 0
    ), prefixes AS (
        SELECT prefix, count(*) FROM sample, generate_series(1, length(name) - 1) AS i, left(name, i) AS prefix
        WHERE prefix ~ '[[:punct:] ]$' OR prefix = rtrim(name, '0123456789')
        GROUP BY prefix
    )
    SELECT (SELECT prefix FROM prefixes WHERE count >= 100 AND count >= 0.9 * (SELECT max(count) FROM prefixes)
            ORDER BY prefix ~ '[0-9]{4}', length(prefix) DESC, count DESC, prefix LIMIT 1)
    FROM sample WHERE number = 1000000)";

} // namespace

// Reads the table if the role may do so, because the view does not show the TTL of released
// tenures.
void Examination::margins() {
    const bool may_read =
        client_.query("SELECT pg_catalog.has_table_privilege($1::pg_catalog.text, 'SELECT')",
                      {table("dist_lock")})[0][0] == "t";
    const std::string source =
        may_read ? "(SELECT name, renewed_at, ttl, min_margin FROM @.dist_lock)"
                 : "(SELECT name, renewed_at, CASE WHEN pg_catalog.isfinite(expiry)"
                   " THEN expiry OPERATOR(pg_catalog.-) renewed_at END AS ttl,"
                   " min_margin FROM @.leases WHERE state OPERATOR(pg_catalog.=) 'held'"
                   " OR state OPERATOR(pg_catalog.=) 'expired')";
    const std::vector<Row> rows =
        read("SELECT name, pg_catalog.format('only %s of a TTL of %s were left at a renewal:"
             " renew earlier, or use a longer TTL', min_margin, ttl),"
             " pg_catalog.count(*) OVER () FROM " +
             source +
             " AS l WHERE min_margin OPERATOR(pg_catalog.<)"
             " (ttl OPERATOR(pg_catalog./) 3.0::pg_catalog.float8) AND renewed_at" +
             is_recent + " ORDER BY name LIMIT 20");
    warn_each("margins", rows,
              "at least a third of the TTL was left at each renewal in the last 7 days",
              [this](const Row &lease) {
                  return "UPDATE " + table("dist_lock") +
                         " SET min_margin = NULL WHERE name = " + sql_literal(*lease[0]);
              });
}

void Examination::fences() {
    if (!has_relation("lease_waiters"))
        return;
    warn_each("fences", read(fences_query),
              "no transaction has fenced or locked a lease for more than a minute");
}

void Examination::expired() {
    warn_each(
        "expired",
        read("SELECT name, pg_catalog.format('expired at %s, and nobody has acquired it since:"
             " the holder died or stopped renewing, so check its job', expiry),"
             " pg_catalog.count(*) OVER ()"
             " FROM @.leases WHERE state OPERATOR(pg_catalog.=) 'expired'"
             " AND expiry OPERATOR(pg_catalog.<) (pg_catalog.clock_timestamp()"
             "  OPERATOR(pg_catalog.-) '1 minute'::pg_catalog.interval)"
             " AND expiry" +
             is_recent + " ORDER BY name LIMIT 20"),
        "no lease expired in the last 7 days without a new holder",
        [](const Row &lease) { return "leasectl run " + shell_operands({*lease[0]}) + " true"; });
}

void Examination::idle_names() {
    for (const Row &row : probe(idle_prefix_query))
        hint("purge", std::string("at least 1,000,000 leases are idle") +
                          (row[0] ? "" : ", and their names have no common prefix") +
                          "; to delete single-use names, run this every minute: "
                          "leasectl purge --prefix " +
                          (row[0] ? shell_word(*row[0]) : "PREFIX") + " --older-than 10min");
}

} // namespace leasectl
