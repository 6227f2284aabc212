// The commands that change leases by one call: break, reopen, hand-over and release-all.
#include "leasectl/commands/inspect.hpp"
#include "leasectl/db/client.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/output.hpp"

namespace leasectl {

namespace {

struct Change {
    std::string function;
    std::string query; // calls the function, and returns the names of the changed leases
    std::vector<Value> parameters;
    std::string done;    // follows each of these names in the output
    std::string nothing; // the output if no lease has changed
};

int make_change(ConnectionOptions &connection, const Change &change) {
    Client client(connection);
    client.connect();
    // The function waits for transactions that have passed the fence. If the user interrupts the
    // wait, the server must not end the tenure later.
    client.cancel_by_signals();
    const Answer answer = client.ask(change.query, change.parameters, never);
    if (answer.sqlstate == insufficient_privilege) {
        say(answer.error);
        suggest_grants(client.session(), "{" + change.function + "}");
        return exit_no_permission;
    }
    if (!answer.fine)
        throw Refusal(answer);
    if (answer.rows.empty()) {
        print(change.nothing + "\n");
        return exit_no;
    }
    for (const Row &row : answer.rows)
        print(quoted(row[0].value_or("")) + change.done + "\n");
    return exit_ok;
}

// Returns the query for a function that takes the name $1, and returns true after a change.
std::string name_if(const std::string &call) {
    return "SELECT $1::pg_catalog.text WHERE @." + call;
}

int make_available(const std::string &function, const char *nothing, int argc, char **argv) {
    ConnectionOptions connection;
    const std::string name =
        parse_operands(argc, argv, connection_options(connection), {lease_operand}).front();
    return make_change(connection, {function,
                                    name_if(function + "($1)"),
                                    {name},
                                    " was made available",
                                    quoted(name) + nothing});
}

} // namespace

int break_lease(int argc, char **argv) {
    return make_available("lease_break", " was already available", argc, argv);
}

int reopen_lease(int argc, char **argv) {
    return make_available("lease_reopen", " was not cooling", argc, argv);
}

int hand_over_lease(int argc, char **argv) {
    ConnectionOptions connection;
    std::optional<std::string> successor;
    std::vector<Option> options = connection_options(connection);
    options.push_back(text_option("to", 0, successor));
    const std::vector<std::string> words =
        parse_operands(argc, argv, options, {lease_operand, "the owner"});
    return make_change(connection, {"lease_hand_over",
                                    name_if("lease_hand_over($1, $2, $3)"),
                                    {words[0], words[1], successor},
                                    " was handed over",
                                    quoted(words[0]) + " was not handed over"});
}

int release_all_leases(int argc, char **argv) {
    ConnectionOptions connection;
    const std::string owner =
        parse_operands(argc, argv, connection_options(connection), {"the owner"}).front();
    return make_change(connection,
                       {"lease_release_all",
                        "SELECT pg_catalog.unnest(@.lease_release_all($1))",
                        {owner},
                        " was released",
                        "owner " + quoted(owner) + " has no lease that this role may release"});
}

} // namespace leasectl
