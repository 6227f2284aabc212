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
#include <unistd.h>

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

// Returns false without /proc, and if /proc shows another PID namespace, where the same IDs belong
// to other processes. The results of read_process() and ProcessIds are then meaningless.
bool proc_is_ours();

struct Process {
    pid_t parent;
    pid_t group;
    Usec started; // in boot time, rounded down to a clock tick
    bool is_zombie;
    bool has_terminal;
    bool catches_interrupt; // has a handler for INT
    char name[16];
};

std::optional<Process> read_process(pid_t pid) noexcept;

// Lists the processes in /proc. Unlike opendir(), it does not allocate memory.
class ProcessIds {
public:
    ProcessIds() noexcept;
    ~ProcessIds() { close(fd_); }
    ProcessIds(const ProcessIds &) = delete;
    ProcessIds &operator=(const ProcessIds &) = delete;

    pid_t next() noexcept; // 0: the end of the list, or an error
    bool is_complete() const noexcept { return size_ == 0; }

private:
    int fd_ = -1;
    long size_ = -1; // the result of the last read into the buffer
#ifdef LEASECTL_LINUX
    long offset_ = 0;
    alignas(8) char buffer_[4096] = {};
#endif
};

} // namespace leasectl
