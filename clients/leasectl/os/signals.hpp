// Blocks signals in leasectl, reads them through a descriptor, and ignores PIPE. The command gets
// the signal settings that leasectl was started with.
#pragma once

#include <map>
#include <vector>

#include <csignal>

#include <sys/types.h>

namespace leasectl {

// Tells leasectl run that its lease is lost. Other programs ignore this signal by default, so a
// process ID from another PID namespace does no harm.
constexpr int loss_signal = SIGURG;

// Sends loss_signal to the run, and waits for the TERM with which the run terminates its command,
// so that the calling script cannot start another step. The caller must have a Signals object.
void report_loss(pid_t run);

class Signals {
public:
    Signals();
    ~Signals();
    Signals(const Signals &) = delete;
    Signals &operator=(const Signals &) = delete;

    int fd() const { return fd_; } // for a Poller
    std::vector<int> take() const; // the signals that have arrived; never blocks

    // Returns true for TERM, INT, HUP and QUIT. Returns false if leasectl was started with the
    // signal ignored, by nohup(1) or in the background of a script.
    bool requests_exit(int signal) const;

    // Restores the signal settings that leasectl was started with. A new process calls it before
    // exec.
    void restore() const noexcept;

    // Stops leasectl as ^Z does, together with `whom`, a process or group as in kill(). Returns
    // true after a shell has continued leasectl. If no shell could do that, stops no process and
    // returns false immediately.
    bool stop_as_job(pid_t whom) const;

private:
    sigset_t mask_before_ = {};
    std::map<int, struct sigaction> actions_before_; // a signal that was ignored arrives anyway
    int fd_;
};

// Kills leasectl with INT or TERM, as if it had no handler for the signal.
[[noreturn]] void end_by_signal(int number);

} // namespace leasectl
