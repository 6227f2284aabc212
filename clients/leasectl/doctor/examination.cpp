#include "leasectl/doctor/examination.hpp"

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
    recovery();
    dead_waiters();
    triggers();
    web_roles();
    private_helpers();
    bypasses();
    views_of_runs();
    rotating_roles();
    margins();
    fences();
    expired();
    has_runs_ = has_relation("lease_runs") && !probe("SELECT FROM @.lease_runs LIMIT 1").empty();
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

void Examination::warn_each(const char *check, const std::vector<Row> &rows, const char *none,
                            const std::function<std::string(const Row &)> &clear) {
    if (rows.empty()) {
        if (none != nullptr)
            ok(check, none);
        return;
    }
    for (const Row &row : rows)
        warn(check, (row[0] ? quoted(*row[0]) : std::string("a lease")) + ": " + *row[1] +
                        (clear ? "; to clear this warning: " + clear(row) : ""));
    const long more =
        std::strtol(rows[0][2]->c_str(), nullptr, 10) - static_cast<long>(rows.size());
    if (more > 0)
        warn(check, "and " + std::to_string(more) + " more");
}

std::vector<Row> Examination::read(const std::string &sql) {
    const Response response = reader_.exec_or_give_up({sql, {}});
    if (!response.ok)
        throw RequestError(response);
    return response.rows;
}

std::vector<Row> Examination::probe(const std::string &sql, const std::vector<Value> &parameters) {
    const Response response = reader_.exec_or_give_up({sql, parameters}, SearchPath::catalog_only);
    if (!response.ok && response.sqlstate != insufficient_privilege)
        throw RequestError(response);
    return response.rows;
}

} // namespace leasectl
