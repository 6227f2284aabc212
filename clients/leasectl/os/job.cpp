#include "leasectl/os/job.hpp"

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <cstdint>
#include <string_view>
#include <system_error>

#include <sys/mman.h>
#include <unistd.h>

namespace leasectl {

namespace {

// The phase changes only once.
enum class Phase { running, stopping, exited };

// The time since the command started, at the resolution of /proc. Some 32-bit processors have no
// wider atomics. It saturates after 497 days, when new steps start to look like reused IDs, and
// are no longer stopped.
using Ticks = std::uint32_t;
constexpr Usec tick = 10 * millisecond;
static_assert(std::atomic<Ticks>::is_always_lock_free, "two processes share these atomics");

Ticks to_ticks(Usec elapsed) noexcept {
    return static_cast<Ticks>(std::clamp<Usec>(elapsed / tick, 0, UINT32_MAX));
}

struct Step {
    std::atomic<pid_t> group; // 0: the entry is free
    std::atomic<Ticks> seen;  // when this ID was last known to be the job's
    std::atomic<pid_t> session;
    std::atomic<pid_t> starter; // see Job::starter_of()
    std::atomic<bool> got_term;
};

// A set of steps that needs neither the heap nor a lock.
struct Steps {
    Step *begin() noexcept { return entries; }
    Step *end() noexcept { return entries + used; }

    bool contains(pid_t group) noexcept {
        return std::any_of(begin(), end(), [&](const Step &step) { return step.group == group; });
    }

    // If both processes add the same group, they meet at the first free entry.
    void add(pid_t group, Ticks seen, pid_t session, pid_t starter) noexcept {
        for (std::size_t i = 0; i < Job::max_steps; i++) {
            std::size_t old_used = i;
            used.compare_exchange_strong(old_used, i + 1);
            if (entries[i].group == 0) {
                entries[i].seen = seen;
                entries[i].session = session;
                entries[i].starter = starter;
                entries[i].got_term = false;
            }
            pid_t old_group = 0;
            if (entries[i].group.compare_exchange_strong(old_group, group) || old_group == group)
                return;
        }
        overflowed = true;
    }

    std::atomic<std::size_t> used;
    std::atomic<bool> overflowed;
    Step entries[Job::max_steps];
};

bool group_exists(pid_t group) noexcept {
    return kill(-group, 0) == 0 || errno == EPERM;
}

void terminate_group(pid_t group) noexcept {
    kill(-group, SIGTERM);
    kill(-group, SIGCONT); // a stopped process handles the signal only after CONT
}

bool is_zombie(pid_t pid) noexcept {
    const std::optional<Process> process = read_process(pid);
    return process && process->is_zombie;
}

bool is_running(pid_t pid) noexcept {
    return getpgid(pid) >= 0 && !is_zombie(pid);
}

// When su or runuser starts a session, it catches INT, because ^C does not reach that session, or
// with --pty gives it a terminal. Neither is true of "runuser -u app setsid daemon".
bool su_has_started_session(const Process &leader) noexcept {
    const std::optional<Process> parent = read_process(leader.parent);
    if (!parent)
        return false;
    const std::string_view name = parent->name;
    return (name == "su" || name == "runuser") &&
           (parent->catches_interrupt || leader.has_terminal);
}

// If /proc shows nothing but zombies in the groups that `matches` accepts, returns the sum of their
// IDs, which is 0 if it shows no member at all.
template <typename Predicate>
std::optional<std::int64_t> zombie_checksum(Predicate matches, Usec give_up_at = never) noexcept {
    std::int64_t sum = 0;
    ProcessIds all;
    while (const pid_t pid = all.next()) {
        const bool is_member = matches(getpgid(pid));
        if (boot_now() >= give_up_at || (is_member && !is_zombie(pid)))
            return std::nullopt;
        if (is_member)
            sum += pid;
    }
    return all.is_complete() ? std::optional(sum) : std::nullopt;
}

// The mount option hidepid hides other users' processes, and our own if they are not dumpable.
bool proc_hides_processes() noexcept {
    return !read_process(1);
}

bool has_member_older_than(pid_t group, Usec time) noexcept {
    ProcessIds all;
    while (const pid_t pid = all.next()) {
        const auto member = getpgid(pid) == group ? read_process(pid) : std::nullopt;
        if (member && member->started < time)
            return true;
    }
    return false;
}

// Returns true if the group that had this ID at the time `seen` still exists. A group that has
// reused the ID consists of younger processes.
bool is_same_group(pid_t group, Usec seen) noexcept {
    if (!group_exists(group))
        return false;
    if (const std::optional<Process> leader = read_process(group))
        return leader->started <= seen;
    return boot_now() < seen + step_recheck_interval || has_member_older_than(group, seen);
}

void *map_shared(std::size_t size) {
    void *memory = mmap(nullptr, size, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANON, -1, 0);
    if (memory == MAP_FAILED)
        throw std::system_error(errno, std::generic_category(), "could not map shared memory");
    return memory;
}

} // namespace

// All fields start as the zeros of a new mapping, whose unused pages cost no memory.
struct Job::Shared {
    void leave_running(Phase next) noexcept {
        Phase expected = Phase::running;
        phase.compare_exchange_strong(expected, next);
    }

    std::atomic<Phase> phase;
    std::atomic<bool> command_is_reaped;
    std::atomic<bool> command_group_is_gone;
    std::atomic<bool> steps_got_term; // later steps belong to their cleanup, and get only KILL
    std::atomic<bool> is_being_killed;
    Steps steps;
};

Job::Job(pid_t command)
    : command_(command), session_(getsid(0)), callers_group_(getpgrp()),
      shared_(static_cast<Shared *>(map_shared(sizeof(Shared)))) {
    if (const auto process = proc_is_ours() ? read_process(command) : std::nullopt)
        started_ = process->started;
}

Job::~Job() {
    munmap(shared_, sizeof(Shared));
}

void Job::search(SuSessions su_sessions, Usec kill_at) noexcept {
    if (!started_ || shared_->phase == Phase::exited || !has_processes())
        return;
    pid_t foreign_session = -1; // saves work, because consecutive processes often share a session
    ProcessIds all;
    for (pid_t pid = all.next(); pid != 0 && boot_now() < kill_at; pid = all.next()) {
        const pid_t group = getpgid(pid); // first, in case the process is just calling setsid
        const pid_t session = getsid(pid);
        if (session == foreign_session)
            continue;
        if (!has_session(session) &&
            (su_sessions == SuSessions::skip || !is_session_of_su(session)))
            foreign_session = session;
        else if (!has_group(group) && is_ancestor_of(pid) && has_created(group))
            shared_->steps.add(group, to_ticks(boot_now() - *started_), session,
                               starter_of(pid, group));
    }
}

void Job::begin_stop(Usec kill_at) noexcept {
    enter_stopping_phase();
    note_steps(kill_at);
}

void Job::enter_stopping_phase() noexcept {
    forget_finished_steps(); // the last chance to forget those of an earlier reload
    shared_->leave_running(Phase::stopping);
}

void Job::handle_exit() noexcept {
    shared_->command_is_reaped = true;
    shared_->leave_running(Phase::exited);
}

bool Job::is_stopping() const noexcept {
    return shared_->phase == Phase::stopping;
}

bool Job::is_being_killed() const noexcept {
    return shared_->is_being_killed;
}

bool Job::has_missed_steps() const noexcept {
    return shared_->steps.overflowed;
}

void Job::forward(int signal) noexcept {
    if (has_command_group())
        kill(-command_, signal);
}

void Job::terminate_command(Usec kill_at) noexcept {
    begin_stop(kill_at);
    if (has_command_group() && boot_now() < kill_at)
        terminate_group(command_);
}

void Job::terminate_steps(Usec kill_at) noexcept {
    if (!started_ || !is_stopping())
        return;
    poll_steps(kill_at);
    if (shared_->steps_got_term)
        return;
    const bool command_is_gone =
        !has_command_group() ||
        zombie_checksum([&](pid_t group) { return group == command_; }, kill_at).has_value();
    forget_finished_steps();
    for (Step &step : shared_->steps) {
        if (boot_now() >= kill_at)
            return;
        const pid_t group = step.group;
        if (group == 0)
            continue;
        const bool is_due = command_is_gone || (step.starter != 0 && !is_running(step.starter));
        if (is_due && !step.got_term.exchange(true))
            terminate_group(group);
    }
    if (command_is_gone)
        shared_->steps_got_term = true;
}

// STOP ends the work on time and, unlike KILL, preserves the ancestry that the last search needs.
void Job::kill_all() noexcept {
    shared_->is_being_killed = true;
    forward(SIGSTOP);
    enter_stopping_phase();
    signal_steps(SIGSTOP);
    note_steps();
    signal_steps(SIGKILL); // first, because the kernel resumes a group that loses its parent
    forward(SIGKILL);
}

void Job::signal_steps(int signal) noexcept {
    forget_finished_steps();
    for (const Step &step : shared_->steps)
        if (const pid_t group = step.group)
            kill(-group, signal);
}

bool Job::has_command_group() noexcept {
    // While leasectl is suspended, the group can vanish unseen, and a new process can get its ID.
    const bool id_is_reused = shared_->command_is_reaped && getpgid(command_) >= 0;
    if (id_is_reused || !group_exists(command_))
        shared_->command_group_is_gone = true;
    return !shared_->command_group_is_gone;
}

bool Job::has_processes() noexcept {
    forget_finished_steps();
    return has_command_group() || std::any_of(shared_->steps.begin(), shared_->steps.end(),
                                              [](const Step &step) { return step.group != 0; });
}

// A search misses the child of a process that forks and exits during it, so two searches have to
// find the same zombies.
bool Job::has_live_processes() noexcept {
    if (has_processes() && started_ && !proc_hides_processes()) {
        const auto is_ours = [&](pid_t group) { return has_group(group); };
        const std::int64_t zombies = zombie_checksum(is_ours).value_or(0);
        if (zombies != 0 && zombie_checksum(is_ours) == zombies)
            return false;
    }
    return has_processes(); // the last zombie may have been reaped during the search
}

bool Job::is_ancestor_of(pid_t pid) const noexcept {
    std::optional<Process> process = read_process(pid);
    while (process && process->started >= started_.value_or(never)) {
        if (has_group(process->group))
            return true;
        process = read_process(process->parent);
    }
    return false;
}

bool Job::has_group(pid_t group) const noexcept {
    if (group == command_ && !shared_->command_group_is_gone)
        return true;
    return group > 0 && shared_->steps.contains(group);
}

bool Job::has_session(pid_t session) const noexcept {
    return session == session_ ||
           std::any_of(shared_->steps.begin(), shared_->steps.end(), [&](const Step &step) {
               return step.group != 0 && step.session == session;
           });
}

// su -c starts a session to protect the terminal, not to start a daemon. After TERM, it kills its
// shell but not the shell's children. A session that leasectl may not signal is only reported.
bool Job::is_session_of_su(pid_t session) const noexcept {
    while (!has_session(session)) { // one su can run another
        const auto leader = kill(session, 0) == 0 ? read_process(session) : std::nullopt;
        if (!leader || leader->started < started_.value_or(never) ||
            !su_has_started_session(*leader))
            return false;
        session = getsid(leader->parent);
    }
    return true;
}

// Returns the process whose exit leaves nobody to stop a step, such as the shell of su or the
// script of a nested run. Returns 0 if the command's group has started the step.
pid_t Job::starter_of(pid_t member, pid_t group) const noexcept {
    if (getsid(member) == group)
        return group;
    pid_t ancestor = member;
    while (const std::optional<Process> process = read_process(ancestor)) {
        if (process->group != group)
            return process->group == command_ ? 0 : ancestor;
        ancestor = process->parent;
    }
    return 0;
}

// A descendant can also join a group that is not the job's. A group from outside the PID namespace
// has the ID 0, and kill() would take the ID 1 to mean all processes.
bool Job::has_created(pid_t group) const noexcept {
    if (group <= 1 || group == callers_group_)
        return false;
    if (read_process(group))
        return is_ancestor_of(group);
    return !has_member_older_than(group, started_.value_or(never));
}

// Also forgets the steps that were noted for a signal which the command has survived, such as a
// reload by HUP, because they may have detached from the command since then.
void Job::forget_finished_steps() noexcept {
    const bool has_survived = shared_->phase == Phase::running && is_running(command_);
    for (Step &step : shared_->steps) {
        pid_t group = step.group;
        if (group == 0)
            continue;
        const Usec now = boot_now();
        const Usec seen = started_.value_or(0) + step.seen * tick;
        const bool is_outdated = has_survived && now >= seen + step_recheck_interval;
        if (shared_->phase == Phase::exited || is_outdated || !is_same_group(group, seen))
            step.group.compare_exchange_strong(group, 0);
        else if (!has_survived)
            step.seen = to_ticks(now - started_.value_or(0));
    }
}

} // namespace leasectl
