#include "leasectl/doctor/doctor.hpp"

#include "leasectl/db/client.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/doctor/conformance.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/output.hpp"

#include <algorithm>
#include <cstdlib>
#include <random>

namespace leasectl {

namespace {

const std::vector<Column> columns = {
    {"check", Kind::text}, {"result", Kind::text}, {"message", Kind::text}};

// Follows a time in a condition. Expired tenures and late renewals cause warnings for a week. This
// includes each weekend, but a lease that was tried once is not reported forever.
const std::string is_recent = " OPERATOR(pg_catalog.>) (pg_catalog.clock_timestamp()"
                              " OPERATOR(pg_catalog.-) '7 days'::pg_catalog.interval)";

// A prepared transaction has no process. It holds the gates of its leases, and the lock on its own
// transaction ID. The tag of a gate has the first 8 bytes of the SHA-256 of the name.
constexpr const char *fences_query =
    "SELECT name, pg_catalog.format('%s, open since %s, has %s the lease: until it ends, no other"
    " owner gets the lease, and no release or break completes', who, since, CASE"
    " WHEN kind OPERATOR(pg_catalog.=) 'fence' THEN 'fenced' ELSE 'locked' END),"
    " pg_catalog.count(*) OVER () FROM ("
    "SELECT name, kind, since, pg_catalog.format('a transaction of process %s', pid) AS who"
    " FROM @.lease_waiters WHERE pid IS NOT NULL AND (kind OPERATOR(pg_catalog.=) 'fence'"
    " OR kind OPERATOR(pg_catalog.=) 'busy')"
    " UNION "
    "SELECT name, kind, p.prepared, pg_catalog.format('the prepared transaction %L', p.gid)"
    " FROM (SELECT w.name, w.kind, l.virtualtransaction"
    "  FROM @.lease_waiters AS w JOIN pg_catalog.pg_locks AS l"
    "  ON l.objsubid OPERATOR(pg_catalog.=) 27649 AND l.pid IS NULL AND w.pid IS NULL"
    "  AND (pg_catalog.oidsend(l.classid) OPERATOR(pg_catalog.||) pg_catalog.oidsend(l.objid))"
    "  OPERATOR(pg_catalog.=) pg_catalog.substr(pg_catalog.sha256("
    "   pg_catalog.convert_to(w.name, pg_catalog.getdatabaseencoding())), 1, 8)"
    "  UNION SELECT NULL, 'busy', virtualtransaction FROM pg_catalog.pg_locks"
    "  WHERE pid IS NULL AND mode OPERATOR(pg_catalog.=) 'RowShareLock'"
    "  AND relation OPERATOR(pg_catalog.=) pg_catalog.to_regclass('lease_internal.gate')) AS gate"
    " JOIN pg_catalog.pg_locks AS xid ON xid.pid IS NULL"
    "  AND xid.virtualtransaction OPERATOR(pg_catalog.=) gate.virtualtransaction"
    " JOIN pg_catalog.pg_prepared_xacts AS p"
    "  ON p.transaction OPERATOR(pg_catalog.=) xid.transactionid"
    "  AND p.database OPERATOR(pg_catalog.=) pg_catalog.current_database()) AS f"
    " WHERE since OPERATOR(pg_catalog.<) (pg_catalog.clock_timestamp()"
    "  OPERATOR(pg_catalog.-) '1 minute'::pg_catalog.interval)"
    " ORDER BY since, who LIMIT 20";

class Examination {
public:
    explicit Examination(Client &client) : client_(client) {}

    void examine();
    const std::vector<Row> &findings() const { return findings_; }

private:
    bool extension(); // returns false if the checks that use the extension are impossible
    void durability();
    void replication();
    void recovery();
    void margins();
    void fences();
    void expired();

    void fine(const char *check, const std::string &message) {
        findings_.push_back({check, "ok", message});
    }
    void warn(const char *check, const std::string &message) {
        findings_.push_back({check, "warning", message});
    }
    // Adds a warning for each row. A row has the name, the message, and the number of all rows.
    void warn_each(const char *check, const std::vector<Row> &rows, const char *none);
    bool is_true(const char *sql) { return client_.query(sql)[0][0] == "t"; }
    // A script that creates the functions without the extension may leave out a view.
    bool has_relation(const std::string &name) {
        return client_.query("SELECT pg_catalog.to_regclass($1)", {table(name)})[0][0].has_value();
    }
    std::string table(const std::string &name) { return client_.session().schema() + "." + name; }

    Client &client_;
    std::string recovery_grace_; // the setting; empty if it is 0
    std::vector<Row> findings_;
};

void Examination::examine() {
    const Value grace =
        client_.query("SELECT pg_catalog.current_setting('lease.recovery_grace', true)")[0][0];
    if (client_.session().is_extension() && std::strtod(grace.value_or("").c_str(), nullptr) > 0)
        recovery_grace_ = *grace;
    durability();
    replication();
    if (!extension())
        return;
    recovery();
    margins();
    fences();
    expired();
}

bool Examination::extension() {
    const std::vector<Row> rows = client_.query(
        "SELECT e.extversion, a.default_version, pg_catalog.current_database()"
        " FROM (SELECT 1) AS one"
        " LEFT JOIN pg_catalog.pg_extension AS e ON e.extname OPERATOR(pg_catalog.=) 'lease'"
        " LEFT JOIN pg_catalog.pg_available_extensions AS a"
        " ON a.name OPERATOR(pg_catalog.=) 'lease'");
    const Value &here = rows[0][0];
    const Value &files = rows[0][1];
    const std::string database = quoted(*rows[0][2]);
    const std::string &schema = client_.session().schema();
    if (schema.empty()) {
        warn("extension", "not installed in database " + database + ": " + how_to_install);
        return false;
    }
    const std::string version = here ? "version " + *here : "the functions of lease-hosted.sql";
    // Every call loads the library and needs privileges in the schema.
    const Answer call = client_.ask("SELECT @.lease_token('x', 'x')", {}, never);
    if (!call.fine) {
        warn("extension", version + " in database " + database +
                              ", but a call of its functions failed: " + call.error);
        return false;
    }
    if (here && files && here != files)
        warn("extension", version + " in database " + database + ", but the server has version " +
                              *files + ": run ALTER EXTENSION lease UPDATE");
    else
        fine("extension", version);
    return true;
}

void Examination::durability() {
    const char *check = "durability";
    bool good = true;
    for (const char *name : {"fsync", "full_page_writes"}) {
        if (client_.query("SELECT pg_catalog.current_setting($1)", {name})[0][0] == "on")
            continue;
        warn(check, std::string(name) +
                        " is off: after a crash of the system, two owners may hold the same lease");
        good = false;
    }
    if (good)
        fine(check, recovery_grace_.empty()
                        ? "grants and renewals survive a crash"
                        : "after a crash, the server grants no lease for " + recovery_grace_);
}

void Examination::replication() {
    const char *check = "replication";
    if (is_true("SELECT pg_catalog.pg_is_in_recovery()")) {
        warn(check, "this server is a standby: it shows leases, but cannot grant or renew them");
        return;
    }
    const Row row = client_.query(
        "SELECT pg_catalog.count(*) FILTER (WHERE state IS NULL"
        "  OR state OPERATOR(pg_catalog.<>) 'backup'),"
        " pg_catalog.count(*) FILTER (WHERE sync_state OPERATOR(pg_catalog.=) 'sync'"
        "  OR sync_state OPERATOR(pg_catalog.=) 'quorum'),"
        " pg_catalog.current_setting('synchronous_standby_names') OPERATOR(pg_catalog.<>) '',"
        " pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')"
        " FROM pg_catalog.pg_stat_replication")[0];
    const bool names = row[2] == "t";
    if (row[0] == "0" && !names)
        fine(check, "no standby");
    else if (!recovery_grace_.empty())
        fine(check, "after a failover, the server grants no lease for " + recovery_grace_);
    else if (!names)
        warn(check, *row[0] +
                        " standby(s), none of them synchronous: after a failover, two owners may "
                        "hold the same lease (set lease.recovery_grace, or "
                        "synchronous_standby_names)");
    else if (row[1] != "0")
        fine(check, "a synchronous standby confirms grants and renewals");
    else if (row[3] == "t")
        warn(check, "synchronous_standby_names is set, but no such standby is connected: "
                    "grants and renewals wait until one connects");
    else
        fine(check, "synchronous_standby_names is set (only pg_read_all_stats may see whether a "
                    "standby is connected)");
}

void Examination::recovery() {
    const char *check = "recovery";
    const std::optional<RecoveryPeriod> period = find_recovery_period(client_.session());
    if (period)
        warn(check, period->message);
    else
        fine(check, "leases are granted");
}

void Examination::warn_each(const char *check, const std::vector<Row> &rows, const char *none) {
    if (rows.empty()) {
        fine(check, none);
        return;
    }
    for (const Row &row : rows)
        warn(check,
             (row[0] ? quoted(*row[0]) : std::string("a lease")) + ": " + printable(*row[1]));
    const long more =
        std::strtol(rows[0][2]->c_str(), nullptr, 10) - static_cast<long>(rows.size());
    if (more > 0)
        warn(check, "and " + std::to_string(more) + " more");
}

// Reads the table if the role may do so, because the view does not show the TTL of released
// tenures.
void Examination::margins() {
    const bool may_read =
        client_.query("SELECT pg_catalog.has_table_privilege($1::pg_catalog.text, 'SELECT')",
                      {table("dist_lock")})[0][0] == "t";
    const std::string source =
        may_read ? "(SELECT name, renewed_at, ttl, min_margin FROM @.dist_lock)"
                 : "(SELECT name, renewed_at, expiry OPERATOR(pg_catalog.-) renewed_at AS ttl,"
                   " min_margin FROM @.leases WHERE state OPERATOR(pg_catalog.=) 'held'"
                   " OR state OPERATOR(pg_catalog.=) 'expired')";
    const std::vector<Row> rows = client_.query(
        "SELECT name, pg_catalog.format('only %s of a TTL of %s were left at a renewal:"
        " renew earlier, or use a longer TTL; to clear this warning:"
        " UPDATE dist_lock SET min_margin = NULL WHERE name = %L', min_margin, ttl, name),"
        " pg_catalog.count(*) OVER () FROM " +
        source +
        " AS l WHERE min_margin OPERATOR(pg_catalog.<)"
        " (ttl OPERATOR(pg_catalog./) 3.0::pg_catalog.float8) AND renewed_at" +
        is_recent + " ORDER BY name LIMIT 20");
    warn_each("margins", rows, "at least a third of the TTL was left at each renewal");
}

void Examination::fences() {
    if (!has_relation("lease_waiters"))
        return;
    warn_each("fences", client_.query(fences_query),
              "no transaction has fenced or locked a lease for more than a minute");
}

void Examination::expired() {
    warn_each("expired",
              client_.query(
                  "SELECT name, pg_catalog.format('expired at %s, and no owner has taken it since:"
                  " the holder died or did not renew it; to clear this warning:"
                  " leasectl run \"%s\" true', expiry, name), pg_catalog.count(*) OVER ()"
                  " FROM @.leases WHERE state OPERATOR(pg_catalog.=) 'expired'"
                  " AND expiry OPERATOR(pg_catalog.<) (pg_catalog.clock_timestamp()"
                  "  OPERATOR(pg_catalog.-) '1 minute'::pg_catalog.interval)"
                  " AND expiry" +
                  is_recent + " ORDER BY name LIMIT 20"),
              "no lease expired in the last 7 days without a new holder");
}

std::string format_findings(const std::vector<Row> &findings) {
    std::string text;
    for (const Row &row : findings) {
        std::string line = *row[1] + std::string(9 - row[1]->size(), ' ') + *row[0];
        line += std::string(13 - row[0]->size(), ' ') + *row[2];
        text += line + "\n";
    }
    return text;
}

Option seed_option(unsigned &seed) {
    return {"seed", 0, true, [&seed](const char *given) {
                const std::string digits = given;
                if (digits.empty() || digits.size() > 9 ||
                    digits.find_first_not_of("0123456789") != std::string::npos)
                    throw Failure(exit_usage, "invalid number " + quoted(given) +
                                                  " for --seed, use at most 9 digits");
                seed = static_cast<unsigned>(std::stoul(digits));
            }};
}

std::vector<Row> examine(ConnectionOptions &connection) {
    Client client(connection, false);
    client.connect();
    Examination examination(client);
    examination.examine();
    return examination.findings();
}

} // namespace

int doctor(int argc, char **argv) {
    ConnectionOptions connection;
    bool json = false;
    bool conformance = false;
    unsigned seed = std::random_device()() % 1'000'000;
    std::vector<Option> options = connection_options(connection);
    options.push_back(flag_option("json", 0, json));
    options.push_back(flag_option("conformance", 0, conformance));
    options.push_back(seed_option(seed));
    parse_operands(argc, argv, options, {});
    const std::vector<Row> findings =
        conformance ? try_promises(connection, seed) : examine(connection);
    print(json ? format_json(columns, findings) : format_findings(findings));
    const auto is_bad = [](const Row &row) { return row[1] == "warning" || row[1] == "broken"; };
    return std::any_of(findings.begin(), findings.end(), is_bad) ? exit_no : exit_ok;
}

} // namespace leasectl
