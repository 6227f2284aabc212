#include "leasectl/run/supervision.hpp"

#include "leasectl/os/command.hpp"
#include "leasectl/os/daemons.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/guard.hpp"
#include "leasectl/run/bad_command.hpp"
#include "leasectl/run/outcome.hpp"
#include "leasectl/run/release.hpp"
#include "leasectl/run/renewals.hpp"
#include "leasectl/run/report.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/output.hpp"

#include <memory>
#include <set>
#include <system_error>

#include <sys/wait.h>
#include <unistd.h>

namespace leasectl {

namespace {

// What leasectl knows about its tenure. The state only moves down this list.
enum class State {
    held,
    overdue,     // no renewal succeeded in time, but a release still may
    ended,       // the server has reported the end of the tenure
    handed_over, // possibly, because the hand-over got no response
};

// One run, from the grant to the end of the command.
class Supervision {
public:
    Supervision(const RunOptions &options, Session &session, Signals &signals, Tenure tenure,
                Attempt &attempt);
    ~Supervision();
    Supervision(const Supervision &) = delete;
    Supervision &operator=(const Supervision &) = delete;

    int run();

private:
    void handle_signals(bool after_exit);
    void forward(int signal);
    void handle_renewals();
    void handle_deadline();
    void handle_command();
    void reap_orphans() const;
    void lose(State state, const std::string &why);
    void end_overdue_processes();
    void terminate_job(Usec kill_at);
    void kill_job();
    bool job_is_gone();
    void report_survivors() const;
    void ensure_guard();
    int record_end();
    void release_lease();
    Usec next_job_poll() const;
    Usec next() const;

    bool is_lost() const { return state_ != State::held; }
    bool is_renewed() const { return state_ <= State::overdue; }

    const RunOptions &options_;
    Session &session_;
    Signals &signals_;
    Attempt &attempt_;
    Tenure tenure_;
    Renewals renewals_;
    Poller poller_;
    Command command_;
    Job job_;
    Daemons daemons_;
    std::unique_ptr<Guard> guard_;
    State state_ = State::held;
    Outcome outcome_;
    std::set<int> signal_statuses_; // the exit statuses that mean death by a forwarded signal
    Usec signaled_at_ = 0;
    // The job is terminated in these stages, each of which schedules the next.
    Usec term_at_;
    Usec kill_at_ = never;
    Usec gone_by_ = never;
};

// LEASE_NAME and LEASE_TOKEN are those of the first lease. LEASE_TOKENS has all of them.
std::vector<std::string> environment_of(const RunOptions &options, const Tenure &tenure,
                                        const Attempt &attempt) {
    std::string tokens;
    for (std::size_t i = 0; i < tenure.names.size(); i++)
        tokens += (i > 0 ? ", " : "") + json_string(tenure.names[i]) + ": " + tenure.tokens[i];
    std::vector<std::string> all = attempt.environment();
    all.insert(all.end(),
               {"LEASE_NAME=" + options.name, "LEASE_OWNER=" + tenure.owner,
                "LEASE_TOKEN=" + tenure.token_of(options.name), "LEASE_TOKENS={" + tokens + "}",
                "LEASECTL_PID=" + std::to_string(getpid())});
    return all;
}

Supervision::Supervision(const RunOptions &options, Session &session, Signals &signals,
                         Tenure tenure, Attempt &attempt)
    : options_(options), session_(session), signals_(signals), attempt_(attempt),
      tenure_(std::move(tenure)), renewals_(session, tenure_, options.connection),
      command_(options.command, environment_of(options, tenure_, attempt), signals),
      job_(command_.group()), term_at_(later(boot_now(), options.timeout)) {
    ensure_guard();
}

// After an exception, lets the guard terminate the command, which must not outlive the lease.
Supervision::~Supervision() {
    if (guard_)
        guard_->detach();
}

int Supervision::run() {
    command_.start();
    for (;;) {
        handle_signals(command_.has_ended());
        handle_renewals();
        handle_deadline();
        handle_command();
        if (boot_now() >= term_at_)
            end_overdue_processes();
        if (boot_now() >= kill_at_)
            kill_job();
        else if (kill_at_ != never)
            job_.terminate_steps(kill_at_);
        else if (job_.is_stopping())
            job_.poll_steps();
        reap_orphans();
        if (job_is_gone())
            break;
        ensure_guard();
        poller_.wait({{signals_.fd(), POLLIN, 0},
                      {guard_->fd(), POLLIN, 0},
                      is_renewed() ? session_.poll_fd() : pollfd{-1, 0, 0},
                      renewals_.poll_fd()},
                     next());
    }
    job_.kill_all(); // unlike a search of /proc, a signal to a group misses no member
    guard_.reset();
    const int status = is_lost() ? exit_lost : record_end();
    report_survivors();
    release_lease();
    report_renewals(renewals_, tenure_, is_lost(), options_.verbose);
    command_.forward_interrupt();
    if (is_lost())
        return exit_lost;
    if (command_.was_run())
        explain_line_ends(options_.command.front(), outcome_.status);
    else
        explain_exec_error(options_, command_.exec_error());
    return status;
}

bool Supervision::job_is_gone() {
    return command_.has_ended() && (!job_.has_live_processes() || boot_now() >= gone_by_);
}

void Supervision::report_survivors() const {
    if (!job_.is_stopping())
        return;
    for (const auto &[pid, process] : daemons_.running())
        say("process " + std::to_string(pid) + " (" + printable(process.name) +
            ") keeps running without the lease, because it detached with setsid; "
            "kill it unless that is intended");
    if (job_.has_missed_steps())
        say("the command started more than " + std::to_string(Job::max_steps) +
            " process groups, so some may keep running without the lease; check with ps");
}

// Starts the guard, or replaces it if it has died. If the system cannot start a process, the next
// call tries again.
void Supervision::ensure_guard() {
    if (guard_ && guard_->is_alive())
        return;
    try {
        auto successor = std::make_unique<Guard>(job_, tenure_.deadlines(), tenure_.grace);
        if (guard_)
            say("the guard process has died and was replaced; the command is not affected");
        guard_ = std::move(successor);
    } catch (const std::system_error &) {
        if (!guard_)
            throw; // the command does not run yet
    }
}

// `after_exit` tells whether the signals are known to have arrived after the command's exit.
void Supervision::handle_signals(bool after_exit) {
    for (const int each : signals_.take()) {
        const bool interrupts = (each == SIGTERM || each == SIGINT) && signals_.requests_exit(each);
        if (interrupts && !after_exit)
            outcome_.interrupted_by = each;
        if (interrupts && after_exit && term_at_ != never)
            term_at_ = 0; // cuts short the grace of the remaining processes
        else if (each == loss_signal)
            lose(State::handed_over,
                 "the server did not respond to a hand-over, so the lease may have a new holder");
        else if (each == SIGCONT && job_.has_command_group())
            command_.resume();
        else if (each != SIGCHLD && each != SIGTTOU)
            forward(each);
    }
}

// TERM and INT stop the job. Another signal does so only if the command dies of it.
void Supervision::forward(int signal) {
    daemons_.note(job_);
    if (outcome_.interrupted_by != 0)
        job_.begin_stop();
    else
        job_.note_steps();
    signal_statuses_.insert(ended_by(signal));
    job_.forward(signal);
    signaled_at_ = boot_now();
}

void Supervision::handle_renewals() {
    if (!is_renewed())
        return;
    const Renewals::Result result = renewals_.receive();
    renewals_.renew_if_due();
    if (result == Renewals::Result::renewed && !is_lost())
        guard_->extend(tenure_.deadlines());
    if (result == Renewals::Result::lost)
        lose(State::ended, std::string(tenure_.is_multi() ? "one of the leases" : "the lease") +
                               " has expired or was broken");
}

void Supervision::handle_deadline() {
    if (guard_->has_acted() || boot_now() >= tenure_.deadlines().term_at)
        lose(State::overdue,
             renewals_.error().empty() ? "no renewal succeeded in time" : renewals_.error());
}

void Supervision::handle_command() {
    if (command_.has_ended())
        return;
    command_.poll_status();
    if (command_.has_ended()) {
        // A signal to all processes of a service may have ended the command since the last read.
        handle_signals(false);
        if (signal_statuses_.contains(command_.exit_status()))
            job_.begin_stop();
        job_.handle_exit();
        // Other processes may still be writing the command's output, as in "> >(gzip >file)".
        if (kill_at_ == never)
            term_at_ = boot_now() + tenure_.grace;
    } else if (command_.stopped_as_job() && !job_.is_being_killed()) {
        job_.note_steps(); // if leasectl is killed now, the kernel sends HUP to the stopped command
        command_.stop_leasectl();
    }
}

void Supervision::lose(State state, const std::string &why) {
    const bool is_first = !is_lost();
    state_ = std::max(state_, state);
    if (!is_renewed())
        renewals_.stop();
    if (!is_first)
        return;
    terminate_job(std::min(boot_now() + tenure_.grace, tenure_.deadlines().kill_at));
    say("lost the lease " + tenure_.label() + ", ending the command: " + why);
    if (session_.is_pooled() && renewals_.has_timed_out())
        say("waiters may have blocked the renewals, by filling the pooler or by stalling its pause "
            "or restart; if so, let them poll with lease_poll or connect them directly, because a "
            "longer TTL prolongs the stall");
}

// Terminates a command that has timed out, or the processes that a command has left behind, because
// they must not continue without the lease.
void Supervision::end_overdue_processes() {
    if (job_is_gone())
        return;
    terminate_job(boot_now() + tenure_.grace);
    if (command_.has_ended()) {
        outcome_.left_processes = true;
        say("the command has left processes behind, ending them (see --grace)");
    } else {
        outcome_.timed_out = true;
        say("timed out after " + format_duration(options_.timeout) + ", ending the command");
    }
}

void Supervision::terminate_job(Usec kill_at) {
    const Usec now = boot_now();
    signaled_at_ = now;
    term_at_ = never;
    kill_at_ = std::min(kill_at_, kill_at);
    if (is_lost())
        guard_->only_kill({now, kill_at_});
    // After a loss, most of the time is reserved for finding and terminating the steps.
    daemons_.note(job_, is_lost() ? now + (kill_at_ - now) / 4 : never);
    if (kill_at_ > now)
        job_.terminate_command(kill_at_);
}

void Supervision::kill_job() {
    if (!is_lost()) // after a loss, KILL is too urgent for another search
        daemons_.note(job_);
    job_.kill_all();
    kill_at_ = boot_now() + kill_timeout;
    gone_by_ = std::min(gone_by_, kill_at_);
}

// Reaps orphans. leasectl becomes their parent if it is the first process of a container or a
// subreaper. Other functions reap the command and the guard, because they need the status.
void Supervision::reap_orphans() const {
    for (;;) {
        siginfo_t info = {};
        if (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid == 0 ||
            info.si_pid == command_.group() || info.si_pid == guard_->pid())
            return;
        if (waitpid(info.si_pid, nullptr, WNOHANG) <= 0)
            return; // macOS also reports a stopped child, again and again
    }
}

// A command can start more steps while it stops. The search for them slows down, because a command
// can also survive the signal for hours.
Usec Supervision::next_job_poll() const {
    const Usec now = boot_now();
    if (command_.has_ended())
        return now + group_poll_interval;
    if (!job_.is_stopping())
        return never;
    return now + std::clamp((now - signaled_at_) / 50, group_poll_interval, second);
}

Usec Supervision::next() const {
    return std::min({term_at_, kill_at_, next_job_poll(),
                     is_lost() ? never : tenure_.deadlines().term_at,
                     is_renewed() ? renewals_.next() : never});
}

// Returns the exit status.
int Supervision::record_end() {
    outcome_.status = command_.exit_status();
    const int record = attempt_.finish(tenure_, renewals_, signals_, outcome_);
    if (outcome_.interrupted_by != 0 && outcome_.status == exit_ok && record != exit_ok)
        say("the command was interrupted, so its exit status 0 does not count as a success");
    return outcome_.exit_status(record);
}

void Supervision::release_lease() {
    renewals_.stop();
    if (boot_now() >= tenure_.deadline()) // expired, for example while leasectl was stopped
        return;
    // If a failover has undone a hand-over, a release would let a third owner in while the
    // successor is running.
    if (state_ == State::handed_over || (state_ == State::ended && !tenure_.is_multi()))
        return;
    // If the command did not run, the next run need not wait for --keep to pass.
    std::optional<Usec> keep;
    if (options_.keep && command_.was_run())
        keep = tenure_.shorten_keep(*options_.keep);
    const Usec until =
        std::min(tenure_.deadline(), boot_now() + release_timeout + 2 * renewals_.response_time());
    const std::optional<bool> was_ours = release(session_, tenure_, keep, until);
    if (was_ours == false && !is_lost()) {
        state_ = State::ended;
        say("the lease " + tenure_.label() +
            " was lost before the command ended, so another run may have overlapped with it");
    }
}

} // namespace

int supervise(const RunOptions &options, Session &session, Signals &signals, const Tenure &tenure,
              Attempt &attempt) {
    std::optional<Supervision> supervision;
    try {
        supervision.emplace(options, session, signals, tenure, attempt);
    } catch (const std::system_error &error) { // the command was not run
        attempt.abandon(tenure, error.what());
        release(session, tenure, std::nullopt, boot_now() + release_timeout);
        throw;
    }
    return supervision->run();
}

} // namespace leasectl
