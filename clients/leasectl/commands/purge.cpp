// leasectl purge: deletes the rows of idle leases and of old runs.
#include "leasectl/commands/commands.hpp"
#include "leasectl/db/client.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/mistakes.hpp"
#include "leasectl/text/output.hpp"

namespace leasectl {

namespace {

struct Purge {
    std::string older_than; // an interval literal
    Value name;
    Value prefix;
    bool keeps_last = true;
};

// The user who purges a retired job would otherwise wonder why the job is still listed.
void log_last_success(Client &client, const Purge &purge) {
    for (const Record &run : client.query(sql::old_success, {purge.older_than, purge.name}))
        say("kept the last success of " + quoted(*purge.name) + ", for the key " +
            quoted(*run.value()) +
            "; if the job will never run again, add --include-last to delete it");
}

int delete_rows(Client &client, const Purge &purge) {
    const Record deleted = client.query(purge.prefix ? sql::purge_prefix : sql::purge_all,
                                        {purge.older_than, purge.prefix ? purge.prefix : purge.name,
                                         purge.keeps_last ? "t" : "f"})[0];
    if (deleted["leases"] == "0" && deleted["runs"] == "0")
        refuse_line_break(purge.prefix ? "--prefix" : "the name",
                          purge.prefix.value_or(purge.name.value_or("")));
    const std::string runs = counted(std::stoull(*deleted["runs"]), "run");
    print("deleted " +
          (purge.name ? runs + " of " + quoted(*purge.name)
                      : counted(std::stoull(*deleted["leases"]), "lease") + " and " + runs) +
          "\n");
    if (purge.name && purge.keeps_last)
        log_last_success(client, purge);
    return exit_ok;
}

Purge read_purge(const CommandLine &line) {
    const std::optional<std::string> older_than = line.period("older-than", "30d or 1year");
    if (!older_than)
        throw Failure(exit_usage, "--older-than is missing, for example --older-than 30d");
    // Nobody means seconds by "--older-than 30".
    if (line.lacks_unit("older-than"))
        throw line.invalid("period", "older-than", "a unit, for example 30d");
    Purge purge = {*older_than, line.operands.empty() ? Value() : line.operands.front(),
                   line.text("prefix"), !line.has("include-last")};
    // An unset variable in a script must not purge all names.
    if (purge.prefix == "")
        throw Failure(exit_usage, "--prefix is empty: to purge all names, leave the option out");
    if (line.all("prefix").size() > 1)
        throw Failure(exit_usage, "--prefix is repeated: run one purge for each prefix");
    if (purge.prefix && purge.name)
        throw Failure(exit_usage, "NAME and --prefix cannot be used together");
    return purge;
}

// Returns the functions and views that the purge uses, also through other functions.
std::string objects_for(const Purge &purge) {
    const std::string objects = objects_of_runs + ",dist_lock_own_run,dist_lock_purge_keys";
    if (purge.prefix)
        return objects + ",lease_purge_prefix,dist_lock_purge_leases,lease_purge_batches," +
               objects_of_leases;
    return objects + ",lease_purge_all,lease_run_purge,dist_lock_purge_runs" +
           (purge.name ? "" : ",lease_purge_batches");
}

} // namespace

int purge_rows(const CommandLine &line) {
    const Purge purge = read_purge(line);
    ConnectionOptions connection = connection_options(line);
    Client client(connection);
    client.connect();
    client.cancel_by_signals();
    return client.with_grant_hints(objects_for(purge), [&] { return delete_rows(client, purge); });
}

} // namespace leasectl
