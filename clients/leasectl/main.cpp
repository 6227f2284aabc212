// leasectl: the command-line client of the lease extension.
#include "leasectl/commands/commands.hpp"
#include "leasectl/db/connection.hpp"
#include "leasectl/doctor/doctor.hpp"
#include "leasectl/os/background.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/guard.hpp"
#include "leasectl/os/signals.hpp"
#include "leasectl/run/run.hpp"
#include "leasectl/text/help.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/output.hpp"

#include <clocale>
#include <csignal>
#include <cstdlib>
#include <exception>

#include <fcntl.h>
#include <unistd.h>

namespace {

using namespace leasectl;

const std::map<std::string, int (*)(const CommandLine &)> actions = {
    {"run", run_command},
    {"runs", list_runs},
    {"ls", list_leases},
    {"waiters", list_waiters},
    {"watch", watch_lease},
    {"break", break_lease},
    {"reopen", reopen_lease},
    {"hand-over", hand_over_lease},
    {"release-all", release_all_leases},
    {"forget", forget_key},
    {"purge", purge_rows},
    {"doctor", doctor}};

int run_subcommand(int argc, char **argv) {
    save_argv(argc, argv);
    const CommandLine line = read_command_line(argc, argv);
    if (line.mode == CommandLine::Mode::execute)
        return actions.at(line.syntax->name)(line);
    if (line.mode == CommandLine::Mode::version)
        print("leasectl " LEASE_VERSION "\n");
    else
        print(line.syntax != nullptr ? help_for(*line.syntax) : general_help());
    return exit_ok;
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
    finish_canceling();
    flush_log();
    if (status == exit_interrupted || status == exit_terminated)
        end_by_signal(status == exit_interrupted ? SIGINT : SIGTERM);
    // An abandoned connection attempt may still run in a library, which exit() would disturb.
    if (anything_in_background())
        _exit(status);
    return status;
}
