// Checks the installation and the settings of the server.

#include "leasectl/db/explain.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/doctor/examination.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

#include <sstream>
#include <utility>

namespace leasectl {

namespace {

// This condition loads the library before a query reads pg_settings. An earlier call is not enough,
// because a pooler can run each transaction in another session.
constexpr const char *and_library_is_loaded = " AND (SELECT true FROM @.lease_token('x', 'x'))";

// Both return a row for each setting.
std::string extension_settings(bool can_load_library) {
    return std::string("SELECT name, current_setting(name) AS value, setting::float8 AS seconds"
                       " FROM pg_settings"
                       " WHERE name IN ('lease.failover_grace', 'lease.max_ttl',"
                       " 'lease.recovery_grace')") +
           (can_load_library ? and_library_is_loaded : "") + " ORDER BY name";
}
std::string script_settings(bool has_failover_grace) {
    return std::string("SELECT name, value, extract(epoch FROM value) AS seconds FROM (VALUES ") +
           (has_failover_grace ? "('failover_grace', lease_internal.failover_grace()), " : "") +
           "('max_ttl', lease_internal.max_ttl()),"
           " ('recovery_grace', lease_internal.recovery_grace())) AS s (name, value)";
}

constexpr const char *script_version = R"(
    SELECT substring(obj_description(to_regnamespace('lease_internal'), 'pg_namespace'),
                     'Version ([0-9.]+)[.]$'))";

constexpr const char *refused_lines = R"(
    SELECT format('invalid line %s of %s: %s = %L', sourceline, sourcefile, name, setting)
    FROM pg_file_settings
    WHERE lower(name) IN ('lease.failover_grace', 'lease.max_ttl', 'lease.recovery_grace')
      AND error IS NOT NULL)";

// Finds the login roles that could fence a lease in the schema $1, and whose sessions the script's
// owner cannot both see and signal. No GRANT would help with a superuser's session.
constexpr const char *roles_out_of_reach = R"(
    SELECT array_to_string(roles[:5], ', ') || CASE WHEN cardinality(roles) > 5 THEN ' and others' ELSE '' END AS roles,
           format('GRANT %s TO %s', missing, nspowner::regrole) AS remedy
    FROM pg_namespace,
         LATERAL (SELECT string_agg(name, ', ') FROM unnest('{pg_read_all_stats,pg_signal_backend}'::text[]) AS name
                  WHERE NOT pg_has_role(nspowner, name, 'USAGE')) AS m (missing),
         LATERAL (SELECT array_agg(r.oid::regrole ORDER BY rolname) FROM pg_roles AS r
                  WHERE rolcanlogin AND NOT rolsuper AND NOT pg_has_role(nspowner, r.oid, 'USAGE')
                    AND has_database_privilege(r.oid, current_database(), 'CONNECT')
                    AND EXISTS (SELECT FROM pg_proc AS p, pg_roles AS acting
                                WHERE pronamespace = $1::text::regnamespace AND proname = 'lease_fence'
                                  AND pg_has_role(r.oid, acting.oid, 'MEMBER')
                                  AND has_function_privilege(acting.oid, p.oid, 'EXECUTE'))) AS o (roles)
    WHERE nspname = 'lease_internal' AND missing IS NOT NULL AND roles IS NOT NULL)";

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
        script_version_ = probe(script_version).at(0).value();
        if (!script_version_)
            return;
    }
    const std::string query =
        script_version_ ? script_settings(major_and_minor(*script_version_) >= std::pair(1, 10))
                        : extension_settings(first_call_.ok);
    for (const Record &row : probe(query)) {
        const std::string &name = *row["name"];
        const Grace grace = {*row["value"], read_seconds(*row["seconds"])};
        settings_ += (settings_.empty() ? "; in effect: " : ", ") + name + " = " + grace.text;
        if (name.contains("failover_grace"))
            failover_grace_ = grace;
        else if (name.contains("recovery_grace"))
            recovery_grace_ = grace;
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
    if (findings_.size() > before || !may_read("pg_catalog.pg_file_settings"))
        return;
    for (const Record &row : probe(refused_lines))
        warn("settings", *row.value() + advice);
}

bool Examination::extension() {
    const Record versions = client_.query(sql::extension_versions)[0];
    const Value &here = versions["installed"];
    const Value &files = versions["available"];
    const std::string database = quoted(*versions["database"]);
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
    const std::vector<Record> rows =
        probe(std::string("SELECT count(*) FROM pg_settings WHERE name = 'lease.version'") +
              and_library_is_loaded);
    if (!rows.empty() && rows[0].value() == "0")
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
        return client_.query(sql::setting, {name})[0].value();
    };
    if (setting("synchronous_standby_names") == "walproposer") {
        ok(check, "Neon's storage makes commits durable without fsync and full_page_writes");
        return;
    }
    for (const std::string name : {"fsync", "full_page_writes"}) {
        if (setting(name) == "on")
            continue;
        warn(check, name + " is off: after an operating system crash or power failure, two owners "
                           "may hold the same lease; turn it on in the server's configuration");
        good = false;
    }
    if (good)
        ok(check, recovery_grace_.length == 0 || !client_.session().is_extension()
                      ? "acquisitions and renewals survive a crash"
                      : "after a crash, the server grants no lease for " + recovery_grace_.text);
}

void Examination::recovery() {
    const char *check = "recovery";
    const std::optional<std::string> period = find_recovery_period(client_.session());
    if (period)
        warn(check, *period + "; wait until then");
    else
        ok(check, "leases are granted");
}

// The extension watches the connection of a waiting session itself. SQL cannot, so leasectl and the
// libraries poll instead.
void Examination::dead_waiters() {
    if (client_.session().is_extension())
        return;
    for (const Record &row :
         probe("SELECT quote_ident(current_database())"
               " WHERE current_setting('client_connection_check_interval', true) = '0'"))
        hint("waiters",
             "a waiter that has disconnected may still acquire the lease, and block it for a TTL, "
             "if it waits in plain SQL or a client before 1.12; to prevent this: ALTER DATABASE " +
                 *row.value() + " SET client_connection_check_interval = '1s'");
}

// Unlike the extension, the hosted script needs privileges to end an abandoned fence.
void Examination::frozen_holders() {
    if (client_.session().is_extension() || major_and_minor(sql_version_) < std::pair(1, 12))
        return;
    for (const Record &row : probe(roles_out_of_reach, {client_.session().schema()}))
        hint("fences",
             "the hosted script cannot end an idle fenced transaction of " + *row["roles"] +
                 ", so a frozen holder would keep blocking its expired lease; to prevent this: " +
                 *row["remedy"]);
}

} // namespace leasectl
