#include "leasectl/text/syntax.hpp"

namespace leasectl {

namespace {

constexpr Operand lease = {"NAME", "the name of a lease"};
constexpr Operand any_lease = {"[NAME]", nullptr};
constexpr Operand owner = {"OWNER", "the owner"};

constexpr Option json = {"json", 0, nullptr, "prints JSON"};
constexpr Option watch = {"watch", 0, "DURATION", "repeats the list at this interval"};

const std::vector<Option> run_options = {
    {"ttl", 0, "DURATION", "time to live, renewed after a third (default: 30s)"},
    {"wait", 0, "DURATION", "time to wait for the lease, or \"forever\" (default: 0)"},
    {"once-per", 0, "PERIOD", "does the job once in each period, such as 1d or 1month"},
    {"zone", 0, "ZONE", "time zone of a period above 1h, such as Europe/Berlin"},
    {"start", 0, "TIME", "moves the beginning of the period, such as 03:00"},
    {"within", 0, "DURATION", "latest start after the beginning of the period"},
    {"once", 0, "KEY", "does the job once for this key, such as a release"},
    {"attempts", 0, "NUMBER", "most runs for one period or key (default: 1)"},
    {"retry-after", 0, "DURATION", "pause of all machines between two attempts"},
    {"timeout", 0, "DURATION", "ends the command after this time, as a failure"},
    {"keep", 0, "DURATION", "shortest time between two starts (default: 0)"},
    {"owner", 0, "TEXT", "owner of the lease (default: host:process:random)"},
    {"note", 0, "TEXT", "note that ls and watch show while the command runs"},
    {"also", 0, "NAME", "takes this lease, too: all or none (can be repeated)"},
    {"grace", 0, "DURATION", "time for processes to end before KILL (default: 2s)"},
    {"conflict-exit-code", 'E', "NUMBER", "exit status in place of 75"},
    {"verbose", 'v', nullptr, "reports the grant, all failures, and figures"}};

constexpr const char *run_details =
    R"(A DURATION is a number with a unit, such as 250ms, 30s, 5min, 1h30min, 2d.

run exits with the status of the command, or 128+n if signal n ended it, or:
   0  the period or key has succeeded before
  64  usage error
  69  no connection, or an error of the server
  75  the lease was not acquired, or the period or key may not start
  76  the lease was lost
  77  a privilege is missing
 124  the time of --timeout was over
 126  the command cannot be run (127: it was not found)
)";

} // namespace

const std::vector<Syntax> subcommands = {
    {"run",
     {lease},
     "runs a command while it holds a lease",
     run_options,
     "report --once-per 1d --zone Europe/Berlin -- ./report",
     run_details,
     true},
    {"runs",
     {any_lease},
     "lists the runs of jobs, newest first",
     {json, watch, {"limit", 0, "NUMBER", "most runs to list, 0 for all (default: 100)"}},
     "report --limit 7"},
    {"ls", {any_lease}, "lists the leases", {json, watch}, "--watch 2s"},
    {"waiters", {any_lease}, "lists waiting and active sessions", {json, watch}, "report"},
    {"watch",
     {lease},
     "prints each change of the holder",
     {json, {"exec", 0, "COMMAND", "runs this shell command at each change"}},
     R"(leader --exec './follow "$LEASE_NOTE"')"},
    {"break", {lease}, "takes a lease from its holder, but stops no job", {}, "report"},
    {"reopen", {lease}, "ends the time of --keep", {}, "report"},
    {"hand-over",
     {lease, owner},
     "gives a lease to the next owner",
     {{"to", 0, "OWNER", "next owner (default: the first that waits)"}},
     "leader node-a --to node-b",
     "OWNER may continue its work only if hand-over exits with 1.\n"},
    {"release-all", {owner}, "releases the leases of an owner", {}, "node-a"},
    {"forget",
     {lease, {"[KEY]", nullptr}},
     "lets a key run again (default: the newest)",
     {},
     "report 2026-05-01T03:00:00"},
    {"purge",
     {any_lease},
     "deletes idle leases and old runs",
     {{"older-than", 0, "PERIOD", "age of the rows to delete, such as 30d (required)"},
      {"prefix", 0, "TEXT", "only names that begin with this text, such as order-"},
      {"include-last", 0, nullptr, "also deletes the last success of a name that is so old"}},
     "--older-than 30d",
     "With NAME, purge deletes only runs of this name. --prefix takes plain text.\n"},
    {"doctor",
     {},
     "finds problems of settings, rights and jobs",
     {json,
      {"conformance", 0, nullptr, "tries out what the server promises"},
      {"seed", 0, "NUMBER", "repeats the order of calls of an earlier --conformance"}},
     "-h db.example.org -d jobs"}};

const std::vector<Option> common_options = {
    {"host", 'h', "HOST", "server host or socket directory"},
    {"port", 'p', "PORT", "server port"},
    {"username", 'U', "USER", "role to connect as"},
    {"dbname", 'd', "DATABASE", "database name or connection string"},
    {"no-password", 'w', nullptr, "never asks for a password"},
    {"password", 'W', nullptr, "asks for a password before connecting"}};

} // namespace leasectl
