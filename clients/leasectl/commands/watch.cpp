// leasectl watch: prints a line and runs a command for each change of a lease's holder.
#include "leasectl/commands/commands.hpp"
#include "leasectl/db/client.hpp"
#include "leasectl/db/explain.hpp"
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

// Returns a row of `columns`. It has an owner and a note only if the current tenure has this token.
Row describe(Client &client, const std::string &name, const Value &token) {
    const std::vector<Row> rows = client.query(
        "SELECT pg_catalog.to_json(c.now) OPERATOR(pg_catalog.#>>) '{}',"
        " CASE WHEN $2::pg_catalog.int8 IS NOT NULL THEN 'held'"
        "      WHEN l.state OPERATOR(pg_catalog.=) 'held' OR l.state IS NULL THEN 'free'"
        "      ELSE l.state END,"
        " CASE WHEN l.token OPERATOR(pg_catalog.=) $2::pg_catalog.int8 THEN l.owner END,"
        " CASE WHEN l.token OPERATOR(pg_catalog.=) $2::pg_catalog.int8 THEN l.note END"
        " FROM (SELECT pg_catalog.clock_timestamp() AS now) AS c"
        " LEFT JOIN @.leases AS l ON l.name OPERATOR(pg_catalog.=) $1",
        {name, token}, boot_now() + response_timeout);
    return {rows[0][0], name, rows[0][1], token, rows[0][2], rows[0][3]};
}

void run_hook(const std::string &command, const Row &change) {
    const std::vector<std::string> added = {
        "LEASE_NAME=" + change[1].value_or(""), "LEASE_STATE=" + change[2].value_or(""),
        "LEASE_TOKEN=" + change[3].value_or(""), "LEASE_OWNER=" + change[4].value_or(""),
        "LEASE_NOTE=" + change[5].value_or("")};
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

void report_change(const WatchOptions &options, const Row &change) {
    if (options.json) {
        print(json_object(columns, change) + "\n");
    } else {
        std::string line = *change[0] + " " + printable(*change[1]) + " " + *change[2];
        if (change[3])
            line += " token " + *change[3];
        if (change[4])
            line += " owner " + printable(*change[4]);
        if (change[5])
            line += " note " + printable(*change[5]);
        print(line + "\n");
    }
    if (options.command)
        run_hook(*options.command, change);
}

Value wait_for_change(Client &client, const std::string &name, const Value &known, Usec wait) {
    const Response response =
        client.exec("CALL @.lease_watch($1, $2::pg_catalog.int8, $3::pg_catalog.interval,"
                    " NULL::pg_catalog.int8)",
                    {name, known, interval_literal(wait)}, boot_now() + wait + response_timeout);
    if (response.sqlstate == query_canceled && wait > 0) // statement_timeout has ended the wait
        return known;
    if (!response.ok)
        throw RequestError(response);
    return response.rows[0][0];
}

// A new note does not wake up lease_watch. A holder without a note may be about to set one, so the
// next check comes soon, and later checks back off.
Usec first_interval(const Row &lease) {
    return lease[3] && !lease[5] ? 20 * millisecond : watch_timeout;
}

// Several short calls share the time until the next check.
Usec pooled_wait(Usec check_at) {
    return std::clamp<Usec>(check_at - boot_now(), 0, pooled_watch_timeout);
}

[[noreturn]] void watch(Client &client, const WatchOptions &options) {
    Row last;
    client.begin([&] {
        last =
            describe(client, options.name, wait_for_change(client, options.name, std::nullopt, 0));
    });
    if (!last[3])
        refuse_line_break("the name", options.name);
    report_change(options, last);
    Usec interval = first_interval(last);
    Usec check_at = boot_now() + interval;
    client.repeat([&] {
        client.connect(); // a new connection may reach a pooler even if the last one did not
        const Usec wait = client.session().is_pooled() ? pooled_wait(check_at) : interval;
        const Value token = wait_for_change(client, options.name, last[3], wait);
        if (token == last[3] && boot_now() < check_at)
            return;
        const Row now = describe(client, options.name, token);
        const bool has_changed = token != last[3] || now[5] != last[5];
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
