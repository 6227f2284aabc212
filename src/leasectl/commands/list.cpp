// leasectl ls and leasectl waiters: print a view of the extension, once or repeatedly.
#include "leasectl/commands/inspect.hpp"
#include "leasectl/db/client.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/output.hpp"

#include <unistd.h>

namespace leasectl {

namespace {

// With --watch, the connection counts as lost if the server does not answer for so long.
constexpr Usec patience = 30 * second;

struct View {
    const char *sql;
    std::vector<Column> columns;
};

// Returns times in ISO 8601, as to_json() does, and intervals in seconds. The view of version 1.0
// has no notes.
const View leases = {
    "SELECT name, state, owner, COALESCE(owner, last_owner), token, role,"
    " pg_catalog.to_json(acquired_at) OPERATOR(pg_catalog.#>>) '{}',"
    " pg_catalog.to_json(renewed_at) OPERATOR(pg_catalog.#>>) '{}',"
    " pg_catalog.to_json(expiry) OPERATOR(pg_catalog.#>>) '{}',"
    " EXTRACT(epoch FROM remaining)::pg_catalog.float8, session_pid, waiters, grants, takeovers,"
    " EXTRACT(epoch FROM min_margin)::pg_catalog.float8, last_owner, last_end,"
    " EXTRACT(epoch FROM pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) acquired_at)"
    "::pg_catalog.float8, pg_catalog.to_jsonb(l) OPERATOR(pg_catalog.->>) 'note'"
    " FROM @.leases AS l ORDER BY name",
    {{"name", Kind::text},
     {"state", Kind::text},
     {"owner", Kind::text, Shown::in_json},
     {"owner", Kind::text, Shown::in_table}, // the last owner if no owner holds the lease
     {"token", Kind::number},
     {"role", Kind::text},
     {"acquired_at", Kind::text, Shown::in_json},
     {"renewed_at", Kind::text, Shown::in_json},
     {"expiry", Kind::text, Shown::in_json},
     {"remaining", Kind::seconds},
     {"session_pid", Kind::number, Shown::in_json},
     {"waiters", Kind::number},
     {"grants", Kind::number},
     {"takeovers", Kind::number},
     {"min_margin", Kind::seconds},
     {"last_owner", Kind::text, Shown::in_json},
     {"last_end", Kind::text, Shown::in_json},
     {"age", Kind::seconds, Shown::in_table}, // time since the start of the last tenure
     {"note", Kind::text, Shown::if_set}}};

const View waiters = {
    "SELECT name, kind, position, pid,"
    " pg_catalog.to_json(since) OPERATOR(pg_catalog.#>>) '{}',"
    " EXTRACT(epoch FROM pg_catalog.clock_timestamp() OPERATOR(pg_catalog.-) since)"
    "::pg_catalog.float8"
    " FROM @.lease_waiters ORDER BY name, kind, position, since, pid",
    {{"name", Kind::text},
     {"kind", Kind::text},
     {"position", Kind::number},
     {"pid", Kind::number},
     {"since", Kind::text, Shown::in_json},
     {"seconds", Kind::seconds}}};

// Prints the rows. With --watch on a terminal, they replace the previous ones.
void show(const View &view, const std::vector<Row> &rows, bool json, bool again) {
    if (json) {
        print(format_json(view.columns, rows));
        return;
    }
    const bool screen = again && isatty(STDOUT_FILENO) == 1;
    print((screen ? "\033[H\033[J" : "") + format_table(view.columns, rows) +
          (again && !screen ? "\n" : ""));
}

[[noreturn]] void show_forever(Client &client, const View &view, bool json, Usec period) {
    Poller poller;
    client.repeat([&] {
        show(view, client.query(view.sql, {}, boot_now() + patience), json, true);
        poller.wait({}, boot_now() + period);
    });
}

int list(int argc, char **argv, const View &view) {
    ConnectionOptions connection;
    bool json = false;
    std::optional<Usec> period;
    std::vector<Option> options = connection_options(connection);
    options.push_back(flag_option("json", 0, json));
    options.push_back(duration_option("watch", period));
    parse_operands(argc, argv, options, {});
    Client client(connection);
    client.connect();
    if (period)
        show_forever(client, view, json, std::max(*period, 100 * millisecond));
    show(view, client.query(view.sql), json, false);
    return exit_ok;
}

} // namespace

int list_leases(int argc, char **argv) {
    return list(argc, argv, leases);
}

int list_waiters(int argc, char **argv) {
    return list(argc, argv, waiters);
}

} // namespace leasectl
