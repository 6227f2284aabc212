// The commands that make a change with a single call: break, reopen, hand-over, release-all and
// forget.
#include "leasectl/commands/commands.hpp"
#include "leasectl/db/client.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/os/environment.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/mistakes.hpp"
#include "leasectl/text/output.hpp"

#include <cstdlib>

namespace leasectl {

namespace {

struct Change {
    std::string objects; // the functions and views that the role needs
    std::string query;   // returns the names of the changed leases or keys
    std::vector<Value> parameters;
    std::string done;    // follows each of these names in the output
    std::string nothing; // the output if nothing has changed
    Value lease = {};    // the name to look up if nothing has changed
    bool is_hand_over = false;
};

bool is_inside_run_of(const std::string &name, const std::string &owner) {
    return variable("LEASE_OWNER") == owner &&
           variable("LEASE_TOKENS").contains(json_string(name) + ": ");
}

// A hand-over without a response counts as a loss. The successor may already be running, even if a
// failover has undone the hand-over and the old owner's renewals succeed.
void give_up(const std::string &name, const std::string &owner) {
    say("the server did not confirm the hand-over, so " + quoted(owner) + " must treat " +
        quoted(name) + " as lost; to see who holds it, run: leasectl ls");
    if (is_inside_run_of(name, owner))
        report_loss(static_cast<pid_t>(std::strtol(variable("LEASECTL_PID").c_str(), nullptr, 10)));
}

Response send_change(Client &client, const CommandLine &line, const Change &change) {
    try {
        return client.exec(change.query, change.parameters, never);
    } catch (const Failure &) {
        if (change.is_hand_over && client.session().state() != Session::State::idle)
            give_up(line.operands[0], line.operands[1]);
        throw;
    }
}

// Returns false if the query fails, because a hint must not change the exit status.
bool is_unknown_name(Client &client, const std::string &name) {
    try {
        return client.query(sql::find_name, {name}, boot_now() + advice_timeout).empty();
    } catch (const RequestError &) {
        return false;
    }
}

int report(Client &client, const CommandLine &line, const Change &change,
           const Response &response) {
    if (!response.ok)
        throw RequestError(response);
    if (response.rows.empty()) {
        refuse_line_break("the argument", line.operands.front());
        if (change.is_hand_over)
            refuse_line_break("the argument", line.operands[1]);
        print(change.nothing + "\n");
        if (change.lease && is_unknown_name(client, *change.lease))
            say("no lease is named " + quoted(*change.lease) +
                " in this database; to list the names, run: leasectl ls");
        return exit_no;
    }
    for (const Record &row : response.rows)
        print(quoted(row.value().value_or("")) + change.done + "\n");
    return exit_ok;
}

int make_change(const CommandLine &line, const Change &change) {
    ConnectionOptions connection = connection_options(line);
    Client client(connection);
    client.connect();
    // The function waits for transactions that have passed the fence. If the user interrupts the
    // wait, the server must not end the tenure later.
    client.cancel_by_signals();
    return client.with_grant_hints(change.objects, [&] {
        return report(client, line, change, send_change(client, line, change));
    });
}

int make_available(const std::string &function, const char *query, const char *nothing,
                   const CommandLine &line) {
    const std::string &name = line.operands.front();
    return make_change(
        line, {function, query, {name}, " was made available", quoted(name) + nothing, name});
}

} // namespace

int break_lease(const CommandLine &line) {
    return make_available("lease_break", sql::break_lease,
                          " was already available, or a successor has taken it", line);
}

int reopen_lease(const CommandLine &line) {
    return make_available("lease_reopen", sql::reopen, " was not cooling", line);
}

int hand_over_lease(const CommandLine &line) {
    const std::vector<std::string> &words = line.operands;
    refuse_line_break("--to", line.text("to").value_or(""));
    return make_change(line, {"lease_hand_over",
                              sql::hand_over,
                              {words[0], words[1], line.text("to")},
                              " was handed over",
                              quoted(words[0]) + " was not handed over",
                              words[0],
                              true});
}

int release_all_leases(const CommandLine &line) {
    const std::string &owner = line.operands.front();
    return make_change(line,
                       {"lease_release_all",
                        sql::release_owner,
                        {owner},
                        " was released",
                        "owner " + quoted(owner) + " has no lease that this role may release"});
}

int forget_key(const CommandLine &line) {
    const std::string &name = line.operands[0];
    const Value key = line.operands.size() > 1 ? line.operands[1] : Value();
    return make_change(
        line, {objects_of_runs + ",lease_run_forget,lease_run_due,dist_lock_own_run",
               sql::forget,
               {name, key},
               " of " + quoted(name) + " was forgotten, and can run again",
               quoted(name) + " has no run" + (key ? " for the key " + quoted(*key) : "")});
}

} // namespace leasectl
