#include "leasectl/doctor/examination.hpp"

#include "leasectl/db/requirements.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/text/log.hpp"

#include <cstdlib>

namespace leasectl {

void Examination::examine() {
    try {
        run_checks();
    } catch (const LockTimeout &timeout) {
        warn("locks", timeout.what());
    }
}

void Examination::run_checks() {
    if (!client_.session().schema().empty())
        settings();
    durability();
    replication();
    if (!extension())
        return;
    library();
    sql_fixes();
    if (!has_supported_version(client_.session())) {
        warn("extension", how_to_get_supported_version);
        return;
    }
    recovery();
    dead_waiters();
    frozen_holders();
    triggers();
    web_roles();
    private_helpers();
    bypasses();
    views_of_runs();
    rotating_roles();
    margins();
    fences();
    expired();
    has_runs_ = !probe("SELECT FROM @.lease_runs LIMIT 1").empty();
    runs();
    clock();
    old_rows();
    idle_names();
}

void Examination::ok(const char *check, const std::string &message) {
    findings_.push_back({check, "ok", printable(message)});
}

void Examination::hint(const char *check, const std::string &message) {
    findings_.push_back({check, "hint", printable(message)});
}

void Examination::warn(const char *check, const std::string &message) {
    findings_.push_back({check, "warning", printable(message)});
}

void Examination::warn_each(const char *check, const std::vector<Record> &rows, const char *none,
                            const std::function<std::string(const Record &)> &clear) {
    if (rows.empty()) {
        if (none != nullptr)
            ok(check, none);
        return;
    }
    for (const Record &row : rows)
        warn(check, (row["name"] ? quoted(*row["name"]) : std::string("a lease")) + ": " +
                        *row["message"] + (clear ? "; to clear this warning: " + clear(row) : ""));
    const long more =
        std::strtol(rows[0]["total"]->c_str(), nullptr, 10) - static_cast<long>(rows.size());
    if (more > 0)
        warn(check, "and " + std::to_string(more) + " more");
}

bool Examination::may_read(const std::string &relation) {
    return client_.query(sql::may_read, {relation})[0].value() == "t";
}

std::vector<Record> Examination::read(const std::string &sql) {
    const Response response = reader_.exec_or_give_up({sql, {}});
    if (!response.ok)
        throw RequestError(response);
    return response.rows;
}

std::vector<Record> Examination::probe(const std::string &sql,
                                       const std::vector<Value> &parameters) {
    const Response response = reader_.exec_or_give_up({sql, parameters}, SearchPath::catalog_only);
    if (!response.ok && response.sqlstate != insufficient_privilege)
        throw RequestError(response);
    return response.rows;
}

} // namespace leasectl
