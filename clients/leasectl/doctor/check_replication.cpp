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

constexpr Usec max_failover_grace = minute * 60 * 24;
constexpr Usec max_renewal_age = max_renewal_interval * 3 / 2; // One renewal may time out.

// Divides the held leases with a TTL above $1 into those that were acquired or renewed within $2,
// and the others. For each group, returns the lease with the longest TTL, and the number of leases.
constexpr const char *longest_ttl_query = R"(
    SELECT DISTINCT ON (is_renewed) name, ceil(extract(epoch FROM ttl)), count(*) OVER (PARTITION BY is_renewed), is_renewed
    FROM (SELECT name, CASE WHEN isfinite(expiry) AND isfinite(renewed_at) THEN expiry - renewed_at END AS ttl,
                 renewed_at > now() - $2::interval AS is_renewed
          FROM @.leases WHERE state = 'held') AS l
    WHERE ttl > $1::interval ORDER BY is_renewed, ttl DESC, name)";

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
        ok(check, "no standby (clients of logical replication do not count)");
    if (waits_for_standby)
        synchronous_standby(row[1] != "0", sees_states);
    const bool uses_failover_grace = failover_grace_ && failover_grace_->length > 0;
    if (uses_failover_grace && script_version_ && hides_timeline(has_standby, has_asynchronous))
        return;
    if (has_asynchronous)
        asynchronous_standby(row[1] != "0");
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

void Examination::asynchronous_standby(bool has_synchronous) {
    const Grace period = failover_grace_ && failover_grace_->length > recovery_grace_.length
                             ? *failover_grace_
                             : recovery_grace_;
    const std::string risk = "after a failover to an asynchronous standby, two owners may hold ";
    if (period.length == 0) {
        warn(check, risk + "the same lease; " + how_to_set_period("30"));
        return;
    }
    const std::vector<Row> rows = probe(
        longest_ttl_query, {interval_literal(period.length), interval_literal(max_renewal_age)});
    if (rows.empty())
        ok(check, "after a failover, the server grants no lease for " + period.text);
    for (const Row &row : rows) {
        // In a shorter period, a holder may make no renewal that could tell it of a loss.
        const bool is_renewed = row[3] == "t" && period.length > max_renewal_interval;
        std::string message = risk + quoted(*row[0]);
        if (is_renewed)
            message += " if its holder stops renewing or cannot reach the new primary";
        message +=
            ", because its TTL of " + *row[1] + " s exceeds the recovery period of " + period.text;
        if (row[3] != "t")
            message += ", and it is not renewed every " + format_duration(max_renewal_interval);
        if (row[2] != "1")
            message += " (" + *row[2] + " leases are affected)";
        message += "; shorten the TTL";
        if (read_seconds(*row[1]) <= max_failover_grace)
            message += ", or " + how_to_set_period(*row[1]);
        // A holder that renews learns of its loss in time, and a failover can choose the
        // synchronous standby.
        is_renewed || has_synchronous ? hint(check, message) : warn(check, message);
    }
}

std::string Examination::how_to_set_period(const std::string &seconds) const {
    if (!failover_grace_)
        return "upgrade lease on the server to 1.10 or later";
    return client_.session().is_extension()
               ? "set lease.failover_grace = '" + seconds + " s'"
               : "CALL lease_internal.configure('failover_grace', '" + seconds + " s')";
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
