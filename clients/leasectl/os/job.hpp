// The processes that must not outlive the lease: the command's process group and, if the command is
// stopped, its steps. A step is another process group that descends from the command, such as that
// of timeout(1), in the same session or in one that su -c is waiting for. Without a usable /proc, a
// job has no steps.
// Invariant: a group that has been seen empty is never signaled again, because its ID can be
// reused.
//
// leasectl and the guard keep the state in shared memory, so that either can finish what the other
// has begun. There is no lock, because its holder could be suspended or killed. The noexcept
// functions use only system calls, because the guard calls them after a fork.
//
// A search of /proc can take longer than the margin between KILL and the expiry. Functions with a
// parameter `kill_at` therefore give up at that time, so that the caller can call kill_all().
//
// A search can miss a step that starts just as its script is terminated, so a script that starts
// many steps per second should use timeout --foreground. Without a usable /proc, or with hidepid,
// zombies that nobody reaps look alive, and delay the release by about twice --grace.
#pragma once

#include "leasectl/os/system.hpp"

#include <cstddef>

namespace leasectl {

class Job {
public:
    // Steps beyond this many at the same time are not stopped, and leasectl logs that.
    static constexpr std::size_t max_steps = 65536;

    explicit Job(pid_t command); // throws std::system_error
    ~Job();
    Job(const Job &) = delete;
    Job &operator=(const Job &) = delete;

    // Call this before a signal that may kill the command, because the ancestry disappears with it.
    void note_steps(Usec kill_at = never) noexcept { search(SuSessions::include, kill_at); }
    // Poll this during a stop. It skips new sessions of su, through which a trap may be restarting
    // a service.
    void poll_steps(Usec kill_at = never) noexcept { search(SuSessions::skip, kill_at); }
    // Notes the steps, and makes them part of the job, unless the command has exited by itself.
    void begin_stop(Usec kill_at = never) noexcept;
    // Call this after reaping the command. Unless a stop has begun, the command has exited by
    // itself, and its steps are left alone.
    void handle_exit() noexcept;
    bool is_stopping() const noexcept;
    bool is_being_killed() const noexcept;
    bool has_missed_steps() const noexcept; // there were more than max_steps

    void forward(int signal) noexcept;             // to the command's group
    void terminate_command(Usec kill_at) noexcept; // sends TERM to the command's group
    // Sends TERM to each step, at most once, when its starter has exited or the command's group is
    // empty. Until then, a supervisor may be stopping the steps in its own order. Poll this after
    // terminate_command().
    void terminate_steps(Usec kill_at) noexcept;
    void kill_all() noexcept;

    bool has_command_group() noexcept; // zombies count
    bool has_processes() noexcept;     // zombies count
    // Zombies do not count if /proc shows them, because in some containers no process reaps them.
    // Next to a zombie, this can still miss a process, so follow a false result with kill_all().
    bool has_live_processes() noexcept;

    // Returns true if the process or one of its ancestors is in the command's group or in a step.
    bool is_ancestor_of(pid_t pid) const noexcept;

private:
    struct Shared;
    enum class SuSessions { include, skip };

    void enter_stopping_phase() noexcept;
    void search(SuSessions su_sessions, Usec kill_at) noexcept;
    bool has_session(pid_t session) const noexcept;
    bool is_session_of_su(pid_t session) const noexcept;
    pid_t starter_of(pid_t member, pid_t group) const noexcept;
    bool has_group(pid_t group) const noexcept;
    bool has_created(pid_t group) const noexcept;
    void forget_finished_steps() noexcept;
    void signal_steps(int signal) noexcept;

    pid_t command_;
    pid_t session_;
    pid_t callers_group_;
    std::optional<Usec> started_; // when the command started; empty without a usable /proc
    Shared *shared_;
};

} // namespace leasectl
