// leasectl watch: prints a line and runs a command for each change of a lease's holder.
#include "leasectl/commands/commands.hpp"
#include "leasectl/db/client.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/os/environment.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/mistakes.hpp"
#include "leasectl/text/output.hpp"

#include <cerrno>
#include <system_error>

#include <sys/wait.h>
#include <unistd.h>

namespace leasectl {

namespace {

const std::vector<Column> columns = {{"time", Kind::text},  {"name", Kind::text},
                                     {"state", Kind::text}, {"token", Kind::number},
                                     {"owner", Kind::text}, {"note", Kind::text}};

struct WatchOptions {
    ConnectionOptions connection;
    std::string name;
    bool json = false;
    std::optional<std::string> command;
};

Record describe(Client &client, const std::string &name, const Value &token) {
    return client.query(sql::describe_change, {name, token}, boot_now() + response_timeout)[0];
}

void run_hook(const std::string &command, const Record &change) {
    const std::vector<std::string> added = {
        "LEASE_NAME=" + change["name"].value_or(""), "LEASE_STATE=" + change["state"].value_or(""),
        "LEASE_TOKEN=" + change["token"].value_or(""),
        "LEASE_OWNER=" + change["owner"].value_or(""), "LEASE_NOTE=" + change["note"].value_or("")};
    const std::vector<char *> environment = environment_with(added);
    const pid_t child = fork();
    if (child == 0) { // only system calls, because leasectl may have threads
        execle("/bin/sh", "sh", "-c", command.c_str(), static_cast<char *>(nullptr),
               environment.data());
        _exit(exit_not_found);
    }
    if (child < 0)
        throw std::system_error(errno, std::generic_category(), "could not start a process");
    int status = 0;
    while (waitpid(child, &status, 0) < 0 && errno == EINTR) {
    }
    if (status != 0)
        say("the --exec command" +
            (WIFEXITED(status) ? " failed with status " + std::to_string(WEXITSTATUS(status))
                               : " was killed by signal " + std::to_string(WTERMSIG(status))));
}

void report_change(const WatchOptions &options, const Record &change) {
    if (options.json) {
        print(json_object(columns, change.values()) + "\n");
    } else {
        std::string line =
            *change["time"] + " " + printable(*change["name"]) + " " + *change["state"];
        if (change["token"])
            line += " token " + *change["token"];
        if (change["owner"])
            line += " owner " + printable(*change["owner"]);
        if (change["note"])
            line += " note " + printable(*change["note"]);
        print(line + "\n");
    }
    if (options.command)
        run_hook(*options.command, change);
}

Value wait_for_change(Client &client, const std::string &name, const Value &known, Usec wait) {
    const Response response = client.exec(sql::watch, {name, known, interval_literal(wait)},
                                          boot_now() + wait + response_timeout);
    if (response.sqlstate == query_canceled && wait > 0) // statement_timeout has ended the wait
        return known;
    if (!response.ok)
        throw RequestError(response);
    return response.rows[0].value();
}

// A new note does not wake up lease_watch. A holder without a note may be about to set one, so the
// next check comes soon, and later checks back off.
Usec first_interval(const Record &lease) {
    return lease["token"] && !lease["note"] ? 20 * millisecond : watch_timeout;
}

// Several short calls share the time until the next check.
Usec pooled_wait(Usec check_at) {
    return std::clamp<Usec>(check_at - boot_now(), 0, pooled_watch_timeout);
}

[[noreturn]] void watch(Client &client, const WatchOptions &options) {
    std::optional<Record> first;
    client.begin([&] {
        first =
            describe(client, options.name, wait_for_change(client, options.name, std::nullopt, 0));
    });
    Record last = *first;
    if (!last["token"])
        refuse_line_break("the name", options.name);
    report_change(options, last);
    Usec interval = first_interval(last);
    Usec check_at = boot_now() + interval;
    client.repeat([&] {
        client.connect(); // a new connection may reach a pooler even if the last one did not
        const Usec wait = client.session().is_pooled() ? pooled_wait(check_at) : interval;
        const Value token = wait_for_change(client, options.name, last["token"], wait);
        if (token == last["token"] && boot_now() < check_at)
            return;
        const Record now = describe(client, options.name, token);
        const bool has_changed = token != last["token"] || now["note"] != last["note"];
        last = now;
        interval = has_changed ? first_interval(now) : std::min(2 * interval, watch_timeout);
        check_at = boot_now() + interval;
        if (has_changed)
            report_change(options, now);
    });
}

} // namespace

int watch_lease(const CommandLine &line) {
    WatchOptions options = {connection_options(line), line.operands.front(), line.has("json"),
                            line.text("exec")};
    Client client(options.connection);
    return client.with_grant_hints(std::string("lease_watch,") + objects_of_leases,
                                   [&]() -> int { watch(client, options); });
}

} // namespace leasectl
