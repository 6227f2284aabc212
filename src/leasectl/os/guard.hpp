// The guard: a second process that terminates the command's process group before the lease expires,
// if leasectl is killed, stopped or stuck.
// Invariant: no process of the group is left at the kill time of the last deadline that the guard
// received. If leasectl dies, the guard terminates the group immediately.
#pragma once

#include "leasectl/os/timeouts.hpp"

#include <sys/types.h>

namespace leasectl {

// The times of TERM and KILL for a process group, in boot time.
struct Deadline {
    Usec term_at;
    Usec kill_at;
};

// Sends TERM or KILL to all processes of a group, including stopped ones.
void signal_group(pid_t group, int signal) noexcept;
bool group_exists(pid_t group) noexcept;

// Remembers where the arguments are in memory, because the guard overwrites its copy with its own
// name. Call it once, before getopt reorders the arguments.
void save_argv(int argc, char **argv);

class Guard {
public:
    // The caller has a Signals object, so that a message to a dead guard does not raise SIGPIPE.
    Guard(pid_t group, Deadline deadline, Usec grace);
    ~Guard(); // kills the guard before it can notice the closed socket
    Guard(const Guard &) = delete;
    Guard &operator=(const Guard &) = delete;

    void detach() noexcept; // makes the guard terminate the group, as if leasectl had died

    void extend(Deadline deadline) const noexcept;
    // Tells the guard that leasectl has sent TERM, so that the guard only sends KILL.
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
