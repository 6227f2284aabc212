#include "leasectl/text/syntax.hpp"

namespace leasectl {

namespace {

constexpr Operand lease = {"NAME", "the lease's name"};
constexpr Operand any_lease = {"[NAME]", nullptr};
constexpr Operand owner = {"OWNER", "the owner"};

constexpr Option json = {"json", 0, nullptr, "print JSON"};
constexpr Option watch = {"watch", 0, "DURATION", "refresh the list at this interval"};

const std::vector<Option> run_options = {
    {"ttl", 0, "DURATION", "time to live of the lease (default: 30s)"},
    {"wait", 0, "DURATION", "wait this long for the lease, or \"forever\" (default: 0)"},
    {"once-per", 0, "PERIOD", "run the job once per period, such as 1d or 1month"},
    {"zone", 0, "ZONE", "time zone, such as Europe/Berlin (required above 1h)"},
    {"start", 0, "TIME", "when each period begins, such as 03:00"},
    {"within", 0, "DURATION", "start no later than this long into the period"},
    {"once", 0, "KEY", "run the job once for this key, such as a version"},
    {"attempts", 0, "NUMBER", "maximum attempts per period or key (default: 1)"},
    {"retry-after", 0, "DURATION", "minimum delay between attempts, across all machines"},
    {"timeout", 0, "DURATION", "terminate the command after this time, and fail"},
    {"keep", 0, "DURATION", "at release, block until this long after the start"},
    {"owner", 0, "TEXT", "owner of the lease (default: host:process:random)"},
    {"note", 0, "TEXT", "publish a note, which ls and watch show"},
    {"also", 0, "NAME", "acquire this lease too, all or none (repeatable)"},
    {"grace", 0, "DURATION", "time between TERM and KILL (default: up to 2s)"},
    {"conflict-exit-code", 'E', "NUMBER", "exit with this status instead of 75"},
    {"verbose", 'v', nullptr, "log the acquisition, failures and renewal statistics"}};

constexpr const char *run_details =
    R"(A DURATION is a number with a unit, such as 250ms, 30s, 5min, 1h30min, 2d.

run exits with the command's status (128+n if killed by signal n), or with:
   0  the period or key has already succeeded
  64  usage error
  69  connection failure or server error
  75  the lease is unavailable, or the job may not start now
  76  the lease was lost
  77  the role lacks a privilege
 124  the command exceeded --timeout
 126  the command cannot be executed (127: it was not found)
)";

constexpr const char *runs_details =
    R"(A run is running, succeeded, failed or lost. Like ls, runs drops columns and
shortens values to fit a terminal, but not in a pipe.
)";

constexpr const char *ls_details =
    R"(AGE is the time since the last acquisition. With --json, times are in ISO 8601,
and intervals in seconds.
)";

constexpr const char *watch_details =
    R"(watch reports a new note within 30 seconds. Changes that happen while the --exec
command is running are reported as one.
)";

constexpr const char *hand_over_details =
    R"(Stop OWNER's job first, and resume it only if hand-over exits with 1, which
means that no waiter could accept. hand-over requires the privileges of the
holder's role. If --to names a leasectl run, that run must be waiting already,
or the lease stays blocked for its TTL.

Under leasectl run, a hand-over that gets no response terminates the command.
A hand-over uses an attempt, so raise --attempts with --once or --once-per. It
transfers only one lease and ignores --keep, so with --also or --keep, let the
command exit instead.
)";

constexpr const char *purge_details =
    R"(With NAME, purge deletes only that job's runs. --prefix has no wildcards. The
runs of a period that is not over yet always stay, and --include-last applies
only if all of a job's runs are old enough.
)";

constexpr const char *doctor_details =
    R"(doctor exits with 1 after a warning, but not after a hint. It reports a late
renewal, an expired lease or a failed run for 7 days. If the server preloads
lease, only a superuser sees invalid settings. doctor uses transactions, so it
does not work through a pooler in statement mode.

--conformance tests only the connected node, and reports each guarantee as ok,
broken or skipped. A pooler must allow it nine server connections. It deletes
its test leases afterwards, or says that it could not.
)";

} // namespace

const std::vector<Syntax> subcommands = {
    {"run",
     {lease},
     "run a command while holding a lease",
     run_options,
     "report --once-per 1d --zone Europe/Berlin -- ./report",
     run_details,
     true},
    {"runs",
     {any_lease},
     "list the runs of jobs, newest first",
     {json, watch, {"limit", 0, "NUMBER", "number of runs to list, 0 for all (default: 100)"}},
     "report --limit 7",
     runs_details},
    {"ls", {any_lease}, "list leases and their holders", {json, watch}, "--watch 2s", ls_details},
    {"waiters", {any_lease}, "list waiters and active sessions", {json, watch}, "report"},
    {"watch",
     {lease},
     "print each change of holder",
     {json, {"exec", 0, "COMMAND", "run this shell command on each change"}},
     R"(leader --exec './follow "$LEASE_NOTE"')",
     watch_details},
    {"break", {lease}, "force a release (does not stop the job)", {}, "report"},
    {"reopen",
     {lease},
     "lift the block that --keep has set",
     {},
     "report",
     "reopen requires the privileges of the role that last held the lease.\n"},
    {"hand-over",
     {lease, owner},
     "pass a lease to a successor",
     {{"to", 0, "OWNER", "the successor (default: the first waiter)"}},
     "leader node-a --to node-b",
     hand_over_details},
    {"release-all",
     {owner},
     "release all leases of an owner",
     {},
     "node-a",
     "release-all requires the privileges of the holder's role.\n"},
    {"forget",
     {lease, {"[KEY]", nullptr}},
     "let a key run again (default: the newest)",
     {},
     "report 2026-05-01T03:00:00",
     "forget requires the privileges of the role that ran the key.\n"},
    {"purge",
     {any_lease},
     "delete idle leases and old runs",
     {{"older-than", 0, "PERIOD", "minimum age to delete, such as 30d (required)"},
      {"prefix", 0, "TEXT", "only names with this prefix, such as order-"},
      {"include-last", 0, nullptr, "also delete the last success of a retired job"}},
     "--older-than 30d",
     purge_details},
    {"doctor",
     {},
     "check settings, privileges, leases and jobs",
     {json,
      {"conformance", 0, nullptr, "test the server's lease guarantees"},
      {"seed", 0, "NUMBER", "repeat the call order of an earlier --conformance"}},
     "-h db.example.org -d jobs",
     doctor_details}};

const std::vector<Option> common_options = {
    {"host", 'h', "HOST", "server host or socket directory"},
    {"port", 'p', "PORT", "server port"},
    {"username", 'U', "USER", "role to connect as"},
    {"dbname", 'd', "DATABASE", "database name or connection string"},
    {"no-password", 'w', nullptr, "never prompt for a password"},
    {"password", 'W', nullptr, "prompt for a password before connecting"}};

} // namespace leasectl
