// The system calls that differ between Linux and POSIX. system_linux.cpp implements them for Linux,
// and system_portable.cpp for other systems and for LEASECTL_PORTABLE=1.
// Invariant: no other file of leasectl depends on Linux. The noexcept functions use only system
// calls, because the guard calls them after a fork.
#pragma once

#include "leasectl/os/timeouts.hpp"

#include <optional>

#include <csignal>

#include <poll.h>
#include <sys/types.h>

#if defined(__linux__) && !defined(LEASECTL_PORTABLE)
#define LEASECTL_LINUX
#endif

namespace leasectl {

// Returns the descriptor that poll_until() needs, or -1 if it needs none. Throws std::system_error.
int make_timer();

// Waits like Poller::wait(). The last entry of `fds` asks for POLLIN of the timer.
void poll_until(pollfd *fds, nfds_t count, Usec until) noexcept;

struct SignalInfo {
    int signal;
    int code; // si_code
};

// Returns a descriptor for these signals, which the caller has blocked. poll_until() finds it
// readable when one has arrived. May replace the actions of the signals. Throws std::system_error.
int open_signals(const sigset_t &signals);
std::optional<SignalInfo> read_signal(int fd); // never blocks
void close_signals(int fd);

// Sets the name that pkill(1) compares, if the system allows that.
void name_process(const char *name) noexcept;

// Closes all descriptors from this number on. Returns false if the system has no call for that.
bool close_from(int first) noexcept;

// Returns true if the system can confirm that only zombies are left in the group.
bool has_only_zombies(pid_t group);

} // namespace leasectl
