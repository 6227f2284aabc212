#include "leasectl/os/command.hpp"

#include "leasectl/os/descriptors.hpp"
#include "leasectl/os/environment.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/program.hpp"

#include <cerrno>
#include <cstdlib>
#include <system_error>

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

namespace leasectl {

namespace {

bool is_pipe(int fd) {
    struct stat status = {};
    return fstat(fd, &status) == 0 && S_ISFIFO(status.st_mode);
}

} // namespace

Command::Command(std::vector<char *> argv, const std::vector<std::string> &environment,
                 const Signals &signals)
    : signals_(signals), name_(argv.front()),
      shares_terminal_(is_pipe(STDIN_FILENO) || is_pipe(STDOUT_FILENO) ||
                       !signals.requests_exit(SIGINT)) {
    int ready[2] = {};
    int report[2] = {};
    make_pipe(ready, Blocking::yes);
    make_pipe(report, Blocking::yes);
    std::vector<char *> variables = environment_with(environment);
    terminal_ = open("/dev/tty", O_RDWR | O_CLOEXEC | O_NOCTTY);
    pid_ = fork();
    if (pid_ == 0) {
        close(ready[1]);
        exec(argv.data(), variables.data(), ready[0], report[1]);
    }
    const int error = errno;
    close(ready[0]);
    close(report[1]);
    start_fd_ = ready[1];
    error_fd_ = report[0];
    if (pid_ < 0)
        throw std::system_error(error, std::generic_category(), "could not start a process");
    setpgid(pid_, pid_); // both processes call it, because either may continue first
}

Command::~Command() {
    take_terminal();
    close(start_fd_);
    close(error_fd_);
    close(terminal_);
}

// Runs in the new process. Uses only system calls between fork and exec, because leasectl may have
// threads.
void Command::exec(char *const *argv, char **environment, int ready, int report) const noexcept {
    setpgid(0, 0);
    char byte = 0;
    if (read(ready, &byte, 1) != 1)
        _exit(0);
    signals_.restore();
    replace_environment(environment);
    execvp(argv[0], argv);
    const int error = errno;
    if (write(report, &error, sizeof error) < 0)
        _exit(exit_not_found);
    _exit(status_of_exec_error(error));
}

void Command::start() {
    if (!shares_terminal_)
        give_terminal();
    const char byte = 'g';
    if (write(start_fd_, &byte, 1) != 1)
        return; // the process has died, which poll_status() notices
}

void Command::poll_status() {
    int status = 0;
    if (has_ended() || waitpid(pid_, &status, WUNTRACED | WCONTINUED | WNOHANG) != pid_)
        return;
    stop_signal_ = WIFSTOPPED(status) ? WSTOPSIG(status) : 0;
    if (WIFEXITED(status))
        wait_status_ = WEXITSTATUS(status);
    else if (WIFSIGNALED(status))
        wait_status_ = ended_by(WTERMSIG(status));
    if (!has_ended())
        return;
    interrupted_job_ = has_terminal_ && wait_status_ == exit_interrupted;
    take_terminal();
    int error = 0;
    if (read(error_fd_, &error, sizeof error) == static_cast<ssize_t>(sizeof error))
        exec_error_ = error;
    // If leasectl may not search a directory of PATH, exec reports "permission denied" even for a
    // program that does not exist.
    if (exec_error_ == EACCES && !find_program(name_)) {
        exec_error_ = ENOENT;
        wait_status_ = exit_not_found;
    }
}

void Command::forward_interrupt() const {
    if (interrupted_job_)
        kill(0, SIGINT);
}

int Command::exit_status() const {
    return wait_status_.value_or(exit_ok);
}

bool Command::is_in_foreground() const {
    return terminal_ >= 0 && tcgetpgrp(terminal_) == getpgrp();
}

void Command::give_terminal() {
    if (is_in_foreground())
        has_terminal_ = tcsetpgrp(terminal_, pid_) == 0;
}

void Command::take_terminal() {
    if (has_terminal_ && tcgetpgrp(terminal_) == pid_)
        tcsetpgrp(terminal_, getpgrp());
    has_terminal_ = false;
}

bool Command::stopped_as_job() const {
    return stop_signal_ == SIGTSTP || stop_signal_ == SIGTTIN || stop_signal_ == SIGTTOU ||
           (stop_signal_ != 0 && has_terminal_);
}

void Command::stop_leasectl() {
    const bool wants_terminal = stop_signal_ == SIGTTIN || stop_signal_ == SIGTTOU;
    // If the command has the terminal, the other programs of the pipe have to stop, too.
    const pid_t job = has_terminal_ ? 0 : getpid();
    stop_signal_ = 0;
    if (wants_terminal && is_in_foreground()) { // for example after the shell has run fg
        shares_terminal_ = false;
        resume();
        return;
    }
    take_terminal();
    if (wants_terminal)
        kill(job, SIGSTOP);
    else if (!signals_.stop_as_job(job)) // after ^Z, or if an editor has stopped itself
        resume();
}

void Command::resume() {
    if (!shares_terminal_)
        give_terminal();
    kill(-pid_, SIGCONT);
}

} // namespace leasectl
