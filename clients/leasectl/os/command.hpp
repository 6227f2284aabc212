// Runs the command in its own process group, and hands over the terminal if leasectl has it.
#pragma once

#include "leasectl/os/signals.hpp"

#include <optional>
#include <string>
#include <vector>

#include <sys/types.h>

namespace leasectl {

class Command {
public:
    // Forks a process that waits for start(), because the guard has to start before the command. If
    // leasectl dies before start(), the command does not run.
    Command(std::vector<char *> argv, const std::vector<std::string> &environment,
            const Signals &signals);
    ~Command();
    Command(const Command &) = delete;
    Command &operator=(const Command &) = delete;

    void start();
    pid_t group() const { return pid_; }

    // Checks whether the command has ended or was stopped.
    void poll_status();
    bool has_ended() const { return wait_status_.has_value(); }
    bool was_run() const { return exec_error_ == 0; }
    int exec_error() const { return exec_error_; }
    int exit_status() const;

    // Sends INT to leasectl's own process group if ^C has killed a command that had the terminal,
    // because the calling script and the rest of the pipeline have to stop, too.
    void forward_interrupt() const;

    // Returns true if ^Z or a shell has stopped the command. leasectl then has to stop, too.
    bool stopped_as_job() const;
    void stop_leasectl(); // stops leasectl, and returns after a shell has continued it
    void resume();        // continues the command, with the terminal unless leasectl shares it

private:
    bool is_in_foreground() const; // leasectl is in the foreground of the terminal
    void give_terminal();
    void take_terminal();
    [[noreturn]] void exec(char *const *argv, char **environment, int ready,
                           int report) const noexcept;

    const Signals &signals_;
    std::string name_;
    pid_t pid_ = -1;
    int start_fd_ = -1;
    int error_fd_ = -1; // the new process writes errno here if exec fails
    int terminal_ = -1; // -1: no terminal
    // Another program of the same pipeline, such as a pager, may need the terminal. So may a script
    // that runs leasectl in the background, with INT ignored. The command then gets the terminal
    // only when it tries to use it.
    bool shares_terminal_;
    bool has_terminal_ = false;
    bool interrupted_job_ = false;
    int exec_error_ = 0;
    int stop_signal_ = 0; // 0: not stopped
    std::optional<int> wait_status_;
};

} // namespace leasectl
