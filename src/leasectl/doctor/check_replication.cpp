// Checks what a failover would do to the leases.

#include "leasectl/doctor/examination.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

constexpr const char *check = "replication";

// Returns the numbers of all standbys and of synchronous ones, whether commits are set to wait for
// a standby, and whether the role can see the states. Unlike a standby, a logical consumer is
// connected to a database. If it is the only one that confirms commits, they do not wait for a
// standby.
constexpr const char *standbys_query = R"(
    SELECT pg_catalog.count(*) FILTER (WHERE is_standby),
           pg_catalog.count(*) FILTER (WHERE is_standby AND confirms),
           COALESCE(pg_catalog.bool_or(is_standby) FILTER (WHERE confirms),
                    pg_catalog.current_setting('synchronous_standby_names') OPERATOR(pg_catalog.<>) ''),
           pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')
    FROM (SELECT a.datid IS NULL AND (r.state OPERATOR(pg_catalog.=) 'backup') IS NOT TRUE AS is_standby,
                 r.sync_state OPERATOR(pg_catalog.=) ANY ('{sync,quorum}') AS confirms
          FROM pg_catalog.pg_stat_replication AS r, pg_catalog.pg_stat_get_activity(r.pid) AS a) AS client)";

// Returns the held lease with the longest TTL above $1, and the number of such leases.
constexpr const char *longest_ttl_query = R"(
    SELECT name, ceil(extract(epoch FROM ttl)), count(*) OVER ()
    FROM (SELECT name, CASE WHEN isfinite(expiry) AND isfinite(renewed_at) THEN expiry - renewed_at END AS ttl
          FROM @.leases WHERE state = 'held') AS l
    WHERE ttl > $1::interval ORDER BY ttl DESC, name LIMIT 1)";

// Returns the hosted script's owner if it cannot see when a promotion happened. That matters only
// if there is a standby ($1), or if there has been a promotion.
constexpr const char *owner_without_stats_query = R"(
    SELECT nspowner::regrole FROM pg_namespace
    WHERE nspname = 'lease_internal' AND NOT pg_has_role(nspowner, 'pg_read_all_stats', 'USAGE')
      AND ($1::boolean OR left(pg_walfile_name(pg_current_wal_lsn()), 8) <> '00000001'))";

} // namespace

void Examination::replication() {
    if (is_true("SELECT pg_catalog.pg_is_in_recovery()")) {
        warn(check, "this server is a standby: it shows leases, but cannot grant or renew them; "
                    "connect to the primary");
        return;
    }
    const Row row = client_.query(standbys_query)[0];
    const bool has_standby = row[0] != "0";
    const bool waits_for_standby = row[2] == "t";
    const bool sees_states = row[3] == "t";
    const bool has_asynchronous =
        has_standby && (!waits_for_standby || (sees_states && row[0] != row[1]));

    if (!has_standby && !waits_for_standby)
        ok(check, "no standby");
    if (waits_for_standby)
        synchronous_standby(row[1] != "0", sees_states);
    const bool uses_failover_grace = failover_grace_ && failover_grace_->length > 0;
    if (uses_failover_grace && script_version_ && hides_timeline(has_standby, has_asynchronous))
        return;
    if (has_asynchronous)
        asynchronous_standby();
}

void Examination::synchronous_standby(bool is_connected, bool sees_states) {
    if (is_connected)
        ok(check, "a synchronous standby confirms acquisitions and renewals");
    else if (sees_states)
        warn(check, "synchronous_standby_names is set, but no such standby is connected: "
                    "acquisitions and renewals wait until one connects; start the standby, or "
                    "correct the setting");
    else
        ok(check, "synchronous_standby_names is set (only pg_read_all_stats may see whether a "
                  "standby is connected)");
    // The hosted script's renewals always wait for the standby.
    if (recovery_grace_.length > 0 && client_.session().is_extension())
        hint(check, "with lease.recovery_grace, renewals do not wait for the synchronous standby: "
                    "if the old primary keeps running after a failover, two owners may hold the "
                    "same lease; set lease.recovery_grace to 0 if only a synchronous standby can "
                    "be promoted, or make sure that a failover stops the old primary first");
}

void Examination::asynchronous_standby() {
    const Grace period = failover_grace_ && failover_grace_->length > recovery_grace_.length
                             ? *failover_grace_
                             : recovery_grace_;
    const auto remedy = [this](const std::string &seconds) -> std::string {
        if (!failover_grace_)
            return "upgrade lease on the server to 1.10 or later";
        return client_.session().is_extension()
                   ? "set lease.failover_grace = '" + seconds + " s'"
                   : "CALL lease_internal.configure('failover_grace', '" + seconds + " s')";
    };
    const std::string risk = "after a failover to an asynchronous standby, two owners may hold ";
    if (period.length == 0) {
        warn(check, risk + "the same lease; " + remedy("30"));
        return;
    }
    const std::vector<Row> rows = probe(longest_ttl_query, {interval_literal(period.length)});
    if (rows.empty())
        ok(check, "after a failover, the server grants no lease for " + period.text);
    for (const Row &row : rows)
        warn(check, risk + quoted(*row[0]) + ", because its TTL of " + *row[1] +
                        " s exceeds the recovery period of " + period.text +
                        (row[2] == "1" ? "" : " (" + *row[2] + " leases do)") +
                        "; shorten the TTL, or " + remedy(*row[1]));
}

// Reports what the hosted script cannot see, and returns true if it cannot detect a failover at
// all. That is only a hint without a visible standby, because Aurora's failovers lose no commits.
bool Examination::hides_timeline(bool has_standby, bool has_asynchronous) {
    if (!probe("SELECT WHERE NOT lease_internal.sees_timeline()").empty()) {
        const std::string message =
            "this server is unprotected: it hides its timeline, so the hosted script cannot detect "
            "a failover; if a failover can lose commits, use a synchronous standby";
        has_asynchronous ? warn(check, message) : hint(check, message);
        return true;
    }
    for (const Row &owner : probe(owner_without_stats_query, {has_standby ? "true" : "false"}))
        hint(check,
             "the hosted script cannot see when a failover happened, so its first call may "
             "start a needless recovery period; to prevent this: GRANT pg_read_all_stats TO " +
                 *owner[0]);
    return false;
}

} // namespace leasectl
