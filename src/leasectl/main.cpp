// leasectl: the command-line program of the extension lease.
#include "leasectl/commands/inspect.hpp"
#include "leasectl/doctor/doctor.hpp"
#include "leasectl/os/background.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/guard.hpp"
#include "leasectl/os/signals.hpp"
#include "leasectl/run/run.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/output.hpp"

#include <clocale>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <exception>

#include <fcntl.h>
#include <unistd.h>

namespace {

using namespace leasectl;

constexpr const char *summary =
    "leasectl runs commands under leases of a PostgreSQL database, and shows leases.\n\n";

constexpr const char *usage =
    R"(Usage:
  leasectl run NAME [OPTION]... [--] COMMAND [ARGUMENT]...
  leasectl ls      [--json] [--watch PERIOD]     lists the leases
  leasectl waiters [--json] [--watch PERIOD]     lists waiting and active sessions
  leasectl watch NAME [--json] [--exec COMMAND]  prints each change of the holder
  leasectl break NAME                            ends the tenure of any owner
  leasectl reopen NAME                           ends the time of --keep
  leasectl hand-over NAME OWNER [--to OWNER]     gives a lease to the next owner
  leasectl release-all OWNER                     releases the leases of an owner
  leasectl doctor  [--json] [--conformance]      finds settings that cause problems
  leasectl help                                  shows all options)";

constexpr const char *options = R"(

Options of run:
  --ttl DURATION     time to live of the lease, renewed after a third (default: 30s)
  --wait DURATION    time to wait for the lease, or "forever" (default: 0)
  --keep DURATION    shortest time between the starts of two runs (default: 0)
  --owner TEXT       owner of the lease (default: host:process:random)
  --note TEXT        note that "ls" and "watch" show while the command runs
  --also NAME        takes this lease, too: all or none (can be repeated)
  --grace DURATION   time between TERM and KILL if the lease is lost (default: 2s)
  -E, --conflict-exit-code N
                     exit status if the lease is not acquired (default: 75)
  -v, --verbose      reports the grant, all failures, and figures at the end

Options of doctor:
  --conformance      tries out what the server promises, with concurrent sessions
  --seed NUMBER      repeats the order of the calls of an earlier --conformance

Connection options of all commands:
  -h, --host=HOST    server host or socket directory
  -p, --port=PORT    server port
  -U, --username=USER
  -d, --dbname=DB    database name or connection string
  -w, --no-password  never asks for a password
  -W, --password     asks for a password before connecting

  -V, --version      -?, --help

A DURATION is a number with a unit, such as 250ms, 30s, 5min, 1h30min, 2d.

Exit status of run: the status of the command, or 128+n if signal n ended it.
leasectl itself exits with 64 after a usage error, 69 without a connection, 75 if the
lease is not acquired, 76 if it is lost, 77 if a privilege is missing, and 126 or 127 if
the command cannot be run.
)";

struct Subcommand {
    const char *name;
    int (*run)(int argc, char **argv);
};

constexpr Subcommand subcommands[] = {{"run", run_command},
                                      {"ls", list_leases},
                                      {"waiters", list_waiters},
                                      {"watch", watch_lease},
                                      {"break", break_lease},
                                      {"reopen", reopen_lease},
                                      {"hand-over", hand_over_lease},
                                      {"release-all", release_all_leases},
                                      {"doctor", doctor}};

bool is_one_of(const char *word, const char *one, const char *other) {
    return std::strcmp(word, one) == 0 || std::strcmp(word, other) == 0;
}

int print_help() {
    print(std::string(summary) + usage + options);
    return exit_ok;
}

int run_subcommand(int argc, char **argv) {
    if (argc < 2)
        throw Failure(exit_usage, std::string("a command is missing\n") + usage);
    if (is_one_of(argv[1], "-?", "--help") || std::strcmp(argv[1], "help") == 0)
        return print_help();
    if (is_one_of(argv[1], "-V", "--version")) {
        print("leasectl " LEASE_VERSION "\n");
        return exit_ok;
    }
    for (const Subcommand &each : subcommands) {
        if (std::strcmp(argv[1], each.name) != 0)
            continue;
        if (argc > 2 && is_one_of(argv[2], "-?", "--help"))
            return print_help();
        keep_title(argc, argv);
        return each.run(argc - 1, argv + 1);
    }
    throw Failure(exit_usage, "unknown command " + quoted(argv[1]));
}

int run_main(int argc, char **argv) {
    try {
        return run_subcommand(argc, argv);
    } catch (const Failure &failure) {
        say(failure.what());
        if (failure.status == exit_usage)
            say("try \"leasectl --help\"");
        return failure.status;
    } catch (const std::exception &error) {
        say(error.what());
        return exit_unavailable;
    }
}

// Opens /dev/null in place of missing standard descriptors, so that no connection gets their
// numbers. Standard output is opened for reading, so that a write still fails.
void fill_standard_descriptors() {
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
        if (fcntl(fd, F_GETFD) < 0)
            open("/dev/null", fd == STDOUT_FILENO ? O_RDONLY : O_RDWR);
}

} // namespace

int main(int argc, char **argv) {
    fill_standard_descriptors();
    // If SIGCHLD is ignored, the status of a command is lost.
    std::signal(SIGCHLD, SIG_DFL);
    std::setlocale(LC_CTYPE, "");
    const int status = run_main(argc, argv);
    finish_saying();
    if (status == exit_interrupted)
        end_by_interrupt();
    // An abandoned connection attempt may still run in a library, which exit() would disturb.
    if (anything_in_background())
        _exit(status);
    return status;
}
