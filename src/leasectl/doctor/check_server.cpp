// Checks the installation and the settings of the server.

#include "leasectl/db/explain.hpp"
#include "leasectl/doctor/examination.hpp"
#include "leasectl/text/log.hpp"

#include <sstream>
#include <utility>

namespace leasectl {

namespace {

// This condition loads the library before a query reads pg_settings. An earlier call is not enough,
// because a pooler can run each transaction in another session.
constexpr const char *and_library_is_loaded = " AND (SELECT true FROM @.lease_token('x', 'x'))";

// Both return the name of each setting, its value, and whether it is on.
std::string extension_settings(bool can_load_library) {
    return std::string("SELECT name, current_setting(name), setting::float8 > 0 FROM pg_settings"
                       " WHERE name IN ('lease.max_ttl', 'lease.recovery_grace')") +
           (can_load_library ? and_library_is_loaded : "") + " ORDER BY name";
}
constexpr const char *script_settings = R"(
    SELECT name, value, value > '0'
    FROM (VALUES ('max_ttl', lease_internal.max_ttl()),
                 ('recovery_grace', lease_internal.recovery_grace())) AS s (name, value))";

constexpr const char *script_version = R"(
    SELECT substring(obj_description(to_regnamespace('lease_internal'), 'pg_namespace'),
                     'Version ([0-9.]+)[.]$'))";

constexpr const char *refused_lines = R"(
    SELECT format('invalid line %s of %s: %s = %L', sourceline, sourcefile, name, setting)
    FROM pg_file_settings
    WHERE lower(name) IN ('lease.max_ttl', 'lease.recovery_grace') AND error IS NOT NULL)";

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

constexpr const char *invalid_parameter_value = "22023";

std::string with_next_step(const Response &failure) {
    if (!failure.hint.empty())
        return failure.with_hint();
    if (failure.sqlstate == insufficient_privilege)
        return failure.error + "; grant that privilege, or run doctor as another role";
    return failure.error + "; check the server log";
}

std::pair<int, int> major_and_minor(const std::string &version) {
    std::pair<int, int> numbers;
    char dot = 0;
    std::istringstream(version) >> numbers.first >> dot >> numbers.second;
    return numbers;
}

} // namespace

// Until a call has loaded the library, the server shows the raw value of a setting, valid or not.
void Examination::settings() {
    first_call_ = reader_.exec_or_give_up({"SELECT @.lease_token('x', 'x')", {}});
    // This is a copy, because the next statement clears the notices.
    const std::vector<Notice> notices = reader_.notices();
    if (!client_.session().is_extension()) {
        script_version_ = probe(script_version).at(0)[0];
        if (!script_version_)
            return;
    }
    for (const Row &row :
         probe(script_version_ ? script_settings : extension_settings(first_call_.ok))) {
        settings_ += (settings_.empty() ? "; in effect: " : ", ") + *row[0] + " = " + *row[1];
        if (row[0]->find("recovery_grace") != std::string::npos && row[2] == "t" &&
            client_.session().has("lease_recovery_end"))
            recovery_grace_ = *row[1];
    }
    refused_settings(notices);
}

// The library warns of an invalid value when it is loaded. If it was loaded before, only
// pg_file_settings shows the error, and only to privileged roles.
void Examination::refused_settings(const std::vector<Notice> &notices) {
    const std::string advice =
        "; set it to a value such as '30s' or '5min', and reload the configuration" + settings_;
    const std::size_t before = findings_.size();
    for (const Notice &notice : notices)
        if (notice.sqlstate == invalid_parameter_value)
            warn("settings", notice.message + advice);
    if (findings_.size() > before ||
        !is_true("SELECT pg_catalog.has_table_privilege('pg_catalog.pg_file_settings', 'SELECT')"))
        return;
    for (const Row &row : probe(refused_lines))
        warn("settings", *row[0] + advice);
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
    sql_version_ = here.value_or(script_version_.value_or("1.1"));
    const std::string version = (here ? "version " : "hosted script version ") + sql_version_;
    if (!first_call_.ok) {
        warn("extension", version + " in database " + database +
                              ", but calling lease_token failed: " + with_next_step(first_call_));
        return false;
    }
    if (here && files && here != files)
        warn("extension", version + " in database " + database + ", but the server has version " +
                              *files + ": run ALTER EXTENSION lease UPDATE");
    else
        ok("extension", version + settings_);
    return true;
}

// Every library that defines lease.version has the fixes. Unlike current_setting(), pg_settings
// omits a placeholder of that name, which any role can set.
void Examination::library() {
    if (!client_.session().is_extension())
        return;
    const std::vector<Row> rows =
        probe(std::string("SELECT count(*) FROM pg_settings WHERE name = 'lease.version'") +
              and_library_is_loaded);
    if (!rows.empty() && rows[0][0] == "0")
        hint("library", "the server has loaded a lease.so older than 1.7.1, which lets ordinary "
                        "roles crash the server or gain privileges; install 1.7.1 or later, and "
                        "restart the server (unless lease is preloaded, it is enough that all old "
                        "sessions and the keeper end)");
}

void Examination::sql_fixes() {
    if (major_and_minor(sql_version_) >= std::pair(1, 8))
        return;
    std::string remedy = "run the current lease-hosted-plain.sql";
    if (client_.session().is_extension())
        remedy = "install 1.8 or later, and run ALTER EXTENSION lease UPDATE";
    else if (!probe("SELECT FROM pg_extension WHERE extname = 'lease_hosted'").empty())
        remedy =
            "run the current lease-tle-update.sql, and then ALTER EXTENSION lease_hosted UPDATE";
    hint("sql", "version " + sql_version_ +
                    " lacks the security fixes of 1.8, so ordinary roles may gain privileges; " +
                    remedy);
}

void Examination::durability() {
    const char *check = "durability";
    bool good = true;
    const auto setting = [this](const std::string &name) {
        return client_.query("SELECT pg_catalog.current_setting($1)", {name})[0][0];
    };
    // Neon always runs without both settings, because its storage service makes commits durable.
    const bool is_neon = setting("synchronous_standby_names") == "walproposer";
    for (const std::string name : {"fsync", "full_page_writes"}) {
        if (is_neon || setting(name) == "on")
            continue;
        warn(check, name + " is off: after an operating system crash or power failure, two owners "
                           "may hold the same lease; turn it on in the server's configuration");
        good = false;
    }
    if (good)
        ok(check, recovery_grace_.empty() || !client_.session().is_extension()
                      ? "acquisitions and renewals survive a crash"
                      : "after a crash, the server grants no lease for " + recovery_grace_);
}

void Examination::replication() {
    const char *check = "replication";
    if (is_true("SELECT pg_catalog.pg_is_in_recovery()")) {
        warn(check, "this server is a standby: it shows leases, but cannot grant or renew them; "
                    "connect to the primary");
        return;
    }
    const Row row = client_.query(standbys_query)[0];
    const std::string remedy = client_.session().is_extension() ? "set lease.recovery_grace, or "
                               : script_version_
                                   ? "CALL lease_internal.configure('recovery_grace', '1 min'), or "
                                   : "";
    const bool waits_for_standby = row[2] == "t";
    if (row[0] == "0" && !waits_for_standby)
        ok(check, "no standby");
    else if (!recovery_grace_.empty())
        ok(check, "after a failover, the server grants no lease for " + recovery_grace_);
    else if (!waits_for_standby)
        warn(check, *row[0] +
                        " standby(s), none of them synchronous: after a failover, two owners may "
                        "hold the same lease; " +
                        remedy + "add a standby to synchronous_standby_names");
    else if (row[1] != "0")
        ok(check, "a synchronous standby confirms acquisitions and renewals");
    else if (row[3] == "t")
        warn(check, "synchronous_standby_names is set, but no such standby is connected: "
                    "acquisitions and renewals wait until one connects; start the standby, or "
                    "correct the setting");
    else
        ok(check, "synchronous_standby_names is set (only pg_read_all_stats may see whether a "
                  "standby is connected)");
    // The hosted script's renewals always wait for the standby.
    if (waits_for_standby && !recovery_grace_.empty() && client_.session().is_extension())
        hint(check, "with lease.recovery_grace, renewals do not wait for the synchronous standby: "
                    "if the old primary keeps running after a failover, two owners may hold the "
                    "same lease; set lease.recovery_grace to 0 if only a synchronous standby can "
                    "be promoted, or make sure that a failover stops the old primary first");
}

void Examination::recovery() {
    const char *check = "recovery";
    const std::optional<RecoveryPeriod> period = find_recovery_period(client_.session());
    if (period)
        warn(check, period->message + "; wait until then");
    else
        ok(check, "leases are granted");
}

// The extension watches the connection of a waiting session itself. SQL cannot.
void Examination::dead_waiters() {
    if (client_.session().is_extension())
        return;
    for (const Row &row :
         probe("SELECT quote_ident(current_database())"
               " WHERE current_setting('client_connection_check_interval', true) = '0'"))
        warn("waiters",
             "a waiter that has disconnected may still acquire the lease, and block it for "
             "a TTL; to prevent this: ALTER DATABASE " +
                 *row[0] + " SET client_connection_check_interval = '1s'");
}

} // namespace leasectl
