#include "leasectl/db/explain.hpp"

#include "leasectl/db/statements.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/quoting.hpp"

#include <algorithm>

namespace leasectl {

namespace {

// Returns no rows if the server returns an error or does not respond in time.
std::vector<Record> exec(Session &session, const std::string &sql,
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
std::string holder(const Record &lease) {
    const std::string role = lease["role"] ? "role " + quoted(*lease["role"]) : "";
    if (!lease["owner"])
        return role.empty() ? "an unknown role" : role;
    return "owner " + quoted(*lease["owner"]) + (role.empty() ? "" : ", " + role);
}

// Returns false if the lease is available now.
bool explain_conflict(Session &session, const std::string &name) {
    const std::vector<Record> rows = exec(session, sql::describe_holder, {name});
    const std::string state = rows.empty() ? "" : rows[0]["state"].value_or("");
    if (state == "held") {
        say(quoted(name) + " is held by " + holder(rows[0]) + ", since " +
            rows[0]["acquired_at"].value_or("an unknown time"));
    } else if (state == "cooling") {
        say(quoted(name) + " is cooling (released, but kept unavailable) until " +
            rows[0]["expiry"].value_or("infinity") + ", acquired at " +
            rows[0]["acquired_at"].value_or("an unknown time") + " by " + holder(rows[0]));
        say("to make it available now, run: leasectl reopen " + shell_operands({name}));
    } else {
        return false;
    }
    return true;
}

// The hosted script also needs privileges on internal objects. admit() grants those and all others,
// except for the privilege to purge.
void prefer_admit(Session &session, std::vector<Record> &grants) {
    const auto usual = std::stable_partition(grants.begin(), grants.end(), [](const Record &grant) {
        return grant.value()->contains(".lease_purge");
    });
    const std::vector<Record> admit =
        exec(session, sql::missing_admit, {usual == grants.end() ? "f" : "t"});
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
    const std::vector<Record> rows = exec(session, sql::recovery_end, {});
    if (rows.empty())
        return std::nullopt;
    return "the database has just recovered; leases are granted again at " +
           rows[0].value().value_or("");
}

void suggest_grants(Session &session, const std::string &objects) {
    std::vector<Record> commands =
        exec(session, sql::missing_grants, {"{" + objects + "}", session.schema()});
    if (!session.is_extension() && objects != "lease_break")
        prefer_admit(session, commands);
    for (const Record &each : commands)
        say("to allow this, an administrator can run: " + printable(each.value().value_or("")));
}

} // namespace leasectl
