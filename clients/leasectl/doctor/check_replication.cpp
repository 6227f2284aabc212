// Checks what a failover would do to the leases.

#include "leasectl/db/statements.hpp"
#include "leasectl/doctor/examination.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

constexpr const char *check = "replication";
const std::string risk = "after a failover to an asynchronous standby, two owners may hold ";

constexpr Usec max_failover_grace = minute * 60 * 24;
constexpr Usec max_renewal_age = max_renewal_interval * 3 / 2; // One renewal may time out.

// Divides the held leases with a TTL above $1 into those that were acquired or renewed within $2,
// and the others. For each group, returns the lease with the longest TTL, and the number of leases.
constexpr const char *longest_ttl_query = R"(
    SELECT DISTINCT ON (is_renewed) name, ceil(extract(epoch FROM ttl)) AS seconds,
           count(*) OVER (PARTITION BY is_renewed) AS total, is_renewed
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
    if (client_.query(sql::is_standby)[0].value() == "t") {
        warn(check, "this server is a standby: it shows leases, but cannot grant or renew them; "
                    "connect to the primary");
        return;
    }
    const Record row = client_.query(sql::standbys)[0];
    const bool has_standby = row["standbys"] != "0";
    const bool waits_for_standby = row["waits_for_standby"] == "t";
    const bool sees_states = row["sees_states"] == "t";
    const bool has_asynchronous =
        has_standby &&
        (!waits_for_standby || (sees_states && row["standbys"] != row["synchronous"]));

    if (!has_standby && !waits_for_standby)
        ok(check, "no standby (clients of logical replication do not count)");
    if (waits_for_standby)
        synchronous_standby(row["synchronous"] != "0", sees_states);
    const bool uses_failover_grace = failover_grace_ && failover_grace_->length > 0;
    if (uses_failover_grace && script_version_ && hides_timeline(has_standby, has_asynchronous))
        return;
    if (has_asynchronous)
        asynchronous_standby(row["synchronous"] != "0");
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
    if (period.length == 0) {
        warn(check, risk + "the same lease; " + how_to_set_period("30"));
        return;
    }
    std::vector<Record> leases = probe(
        longest_ttl_query, {interval_literal(period.length), interval_literal(max_renewal_age)});
    // A holder that renews learns of a loss in time, unless the period is too short for a renewal.
    if (period.length > max_renewal_interval)
        std::erase_if(leases, [](const Record &lease) { return lease["is_renewed"] == "t"; });
    if (leases.empty())
        ok(check, "after a failover, the server grants no lease for " + period.text);
    for (const Record &lease : leases) {
        const std::string message = describe_long_ttl(lease, period);
        // A failover can choose the synchronous standby.
        has_synchronous ? hint(check, message) : warn(check, message);
    }
}

std::string Examination::describe_long_ttl(const Record &lease, const Grace &period) const {
    const std::string &seconds = *lease["seconds"];
    const std::string name = quoted(*lease["name"]);
    std::string message = lease["is_renewed"] == "t"
                              ? risk + name
                              : "the holder of " + name +
                                    " may be dead, because it does not renew every " +
                                    format_duration(max_renewal_interval) +
                                    "; if it is alive, then " + risk + "the lease";
    message +=
        ", because its TTL of " + seconds + " s exceeds the recovery period of " + period.text;
    if (lease["total"] != "1")
        message += " (" + *lease["total"] + " leases are affected)";
    message += "; shorten the TTL";
    if (read_seconds(seconds) <= max_failover_grace)
        message += ", or " + how_to_set_period(seconds);
    return message;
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
    for (const Record &owner : probe(owner_without_stats_query, {has_standby ? "true" : "false"}))
        hint(check,
             "the hosted script cannot see when a failover happened, so its first call may "
             "start a needless recovery period; to prevent this: GRANT pg_read_all_stats TO " +
                 *owner.value());
    return false;
}

} // namespace leasectl
