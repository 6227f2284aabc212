// The guard: a second process that terminates the job before the lease expires, if leasectl is
// killed, stopped or stuck.
// Invariant: no process of the job is left at the kill time of the last deadline that the guard
// received. If leasectl dies, the guard terminates the job immediately.
#pragma once

#include "leasectl/os/job.hpp"
#include "leasectl/os/timeouts.hpp"

#include <sys/types.h>

namespace leasectl {

constexpr const char *guard_name = "lease-guard";

// The times of TERM and KILL for a job, in boot time.
struct Deadline {
    Usec term_at;
    Usec kill_at;
};

// Remembers where the arguments are in memory, because the guard overwrites its copy with its own
// name. Call it once, before getopt reorders the arguments.
void save_argv(int argc, char **argv);

class Guard {
public:
    // The caller has a Signals object, so that a message to a dead guard does not raise SIGPIPE.
    Guard(Job &job, Deadline deadline, Usec grace);
    ~Guard(); // kills the guard before it can notice the closed socket
    Guard(const Guard &) = delete;
    Guard &operator=(const Guard &) = delete;

    void detach() noexcept; // makes the guard terminate the job, as if leasectl had died

    void extend(Deadline deadline) const noexcept;
    // Tells the guard that leasectl sends TERM to the command, so that the guard does not repeat
    // it.
    void only_kill(Deadline deadline) const noexcept;

    bool has_acted() noexcept;                     // the guard has sent TERM or KILL
    int fd() const { return pid_ > 0 ? fd_ : -1; } // readable when the guard has acted or died
    bool is_alive() noexcept;
    pid_t pid() const { return pid_; } // -1: the guard has died

private:
    int fd_ = -1;
    pid_t pid_ = -1;
    bool acted_ = false;
};

} // namespace leasectl
