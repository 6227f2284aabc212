// leasectl ls, runs and waiters: print a view, once or repeatedly.
#include "leasectl/commands/commands.hpp"
#include "leasectl/db/explain.hpp"
#include "leasectl/db/reader.hpp"
#include "leasectl/db/statements.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/mistakes.hpp"
#include "leasectl/text/table.hpp"

namespace leasectl {

namespace {

constexpr int default_run_limit = 100;

// Leaves out the random number of a default owner.
std::string brief_owner(const std::string &owner) {
    const std::size_t end = owner.find_last_not_of("0123456789abcdef");
    return end != std::string::npos && owner[end] == ':' && owner.size() - end == 17
               ? owner.substr(0, end)
               : owner;
}

// Leaves out its process ID, too.
std::string host_of(const std::string &owner) {
    const std::string brief = brief_owner(owner);
    return brief == owner ? owner : brief.substr(0, brief.rfind(':'));
}

std::string without_seconds(const std::string &time) {
    return time.substr(0, time.find(':') + 3);
}

std::string brief_detail(const std::string &detail) {
    const std::size_t at = detail.find("exit status ");
    return at == std::string::npos ? detail : std::string(detail).replace(at, 11, "exit");
}

struct View {
    std::string objects; // the functions and views that the role needs
    const char *of_name; // the query for one name
    const char *of_all;
    std::vector<Column> columns;
};

const View leases = {
    objects_of_leases,
    sql::leases_of_name,
    sql::all_leases,
    {{"name", Kind::text, Shown::always, Fit::cut_last},
     {"state", Kind::text},
     {"owner", Kind::text, Shown::in_json},
     // the last owner if no owner holds the lease
     {"owner", Kind::text, Shown::in_table, Fit::cut_first, brief_owner},
     {"token", Kind::number, Shown::always, Fit::dropped},
     {"role", Kind::text, Shown::always, Fit::dropped},
     {"acquired_at", Kind::text, Shown::in_json},
     {"renewed_at", Kind::text, Shown::in_json},
     {"expiry", Kind::text, Shown::in_json},
     {"remaining", Kind::seconds},
     {"session_pid", Kind::number, Shown::in_json},
     {"waiters", Kind::number},
     {"grants", Kind::number, Shown::always, Fit::dropped},
     {"takeovers", Kind::number, Shown::always, Fit::dropped},
     {"min_margin", Kind::seconds, Shown::always, Fit::dropped},
     {"last_owner", Kind::text, Shown::in_json},
     {"last_end", Kind::text, Shown::in_json},
     {"age", Kind::seconds, Shown::in_table}, // time since the start of the last tenure
     {"note", Kind::text, Shown::if_set, Fit::cut_first}}};

const View waiters = {"lease_waiters,lease_activity",
                      sql::waiters_of_name,
                      sql::all_waiters,
                      {{"name", Kind::text},
                       {"kind", Kind::text},
                       {"position", Kind::number},
                       {"pid", Kind::number},
                       {"since", Kind::text, Shown::in_json},
                       {"seconds", Kind::seconds}}};

const View runs = {objects_of_runs,
                   sql::runs_of_name,
                   sql::all_runs,
                   {{"name", Kind::text, Shown::always, Fit::cut_last},
                    {"key", Kind::text, Shown::always, Fit::cut_last},
                    {"attempt", Kind::number, Shown::always, Fit::dropped},
                    {"state", Kind::text},
                    {"token", Kind::number, Shown::in_json},
                    {"started_at", Kind::text, Shown::in_json},
                    {"finished_at", Kind::text, Shown::in_json},
                    {"started", Kind::text, Shown::in_table, Fit::whole, without_seconds},
                    {"duration", Kind::seconds, Shown::in_table},
                    {"owner", Kind::text, Shown::always, Fit::cut_first, host_of},
                    {"detail", Kind::text, Shown::if_set, Fit::cut_first, brief_detail}}};

// Prints the rows. With --watch on a terminal, they replace the previous ones.
void show(const View &view, const std::vector<Row> &rows, bool json, bool again) {
    if (json) {
        print(format_json(view.columns, rows));
        return;
    }
    const std::optional<std::size_t> max_width = terminal_width();
    const bool screen = again && max_width;
    print((screen ? "\033[H\033[J" : "") + format_table(view.columns, rows, max_width) +
          (again && !screen ? "\n" : ""));
}

// A limit of 0 lists all rows.
int list(const CommandLine &line, const View &view, int limit = 0) {
    ConnectionOptions connection = connection_options(line);
    const std::optional<Usec> period = line.duration("watch");
    const std::vector<Value> name(line.operands.begin(), line.operands.end());
    const std::string query = (name.empty() ? view.of_all : view.of_name) +
                              (limit > 0 ? " LIMIT " + std::to_string(limit) : "");
    Client client(connection);
    Reader reader(client);
    const auto read_rows = [&](Usec deadline) {
        std::vector<Row> rows;
        for (const Record &record : reader.query({query, name}, deadline))
            rows.push_back(record.values());
        if (rows.empty() && !name.empty())
            refuse_line_break("the argument", *name.front());
        return rows;
    };
    return client.with_grant_hints(view.objects, [&] {
        if (period) {
            Poller poller;
            client.begin([&] { client.connect(); });
            client.repeat([&] {
                show(view, read_rows(boot_now() + list_timeout), line.has("json"), true);
                // A standby lacks the primary's waiters, so the next refresh looks for the primary.
                if (connection.seeks_primary && client.session().is_standby())
                    client.session().close();
                poller.wait({}, boot_now() + std::max(*period, 100 * millisecond));
            });
        }
        const std::vector<Row> rows = read_rows(never);
        show(view, rows, line.has("json"), false);
        if (limit > 0 && !line.has("limit") && rows.size() == static_cast<std::size_t>(limit))
            say("showing only the newest " + std::to_string(limit) + " runs; --limit 0 lists all");
        return exit_ok;
    });
}

} // namespace

int list_leases(const CommandLine &line) {
    return list(line, leases);
}

int list_runs(const CommandLine &line) {
    return list(line, runs, line.number("limit", 0).value_or(default_run_limit));
}

int list_waiters(const CommandLine &line) {
    return list(line, waiters);
}

} // namespace leasectl
