#include "leasectl/run/supervision.hpp"

#include "leasectl/os/command.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/guard.hpp"
#include "leasectl/run/bad_command.hpp"
#include "leasectl/run/release.hpp"
#include "leasectl/run/renewals.hpp"
#include "leasectl/run/report.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/output.hpp"

#include <memory>
#include <system_error>

#include <sys/wait.h>
#include <unistd.h>

namespace leasectl {

namespace {

constexpr Usec group_pace = 20 * millisecond; // no signal reports that a group has become empty
// Time for KILL to take effect. Processes that still exist then belong to another user or are
// blocked in the kernel.
constexpr Usec patience = second;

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
    void heed_signals();
    void heed_renewals();
    void heed_command();
    void reap_orphans() const;
    void heed_time();
    void lose(const std::string &why);
    void end_group(Usec kill_at);
    bool group_is_gone() const;
    void keep_guard();
    void record_end();
    void release_lease();
    int exit_status() const;
    Usec next() const;

    const RunOptions &options_;
    Session &session_;
    Signals &signals_;
    Attempt &attempt_;
    Tenure tenure_;
    Renewals renewals_;
    Poller poller_;
    Command command_;
    std::unique_ptr<Guard> guard_;
    Usec kill_at_ = never; // time of KILL for the rest of the group
    Usec gone_by_ = never;
    bool lost_ = false;
    bool over_ = false; // the server has reported the end of the tenure
    bool may_be_handed_over_ = false;
    bool was_interrupted_ = false; // the command was told to end
    int record_status_ = exit_ok;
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
      tenure_(std::move(tenure)), renewals_(session, tenure_, options.verbose),
      command_(options.command, environment_of(options, tenure_, attempt), signals) {
    keep_guard();
}

// After an exception, lets the guard end the command, which must not outlive the lease.
Supervision::~Supervision() {
    if (guard_)
        guard_->leave();
}

int Supervision::run() {
    command_.go();
    for (;;) {
        heed_signals();
        heed_renewals();
        heed_time();
        heed_command();
        reap_orphans();
        if (group_is_gone())
            break;
        keep_guard();
        poller_.wait({{signals_.fd(), POLLIN, 0},
                      {guard_->fd(), POLLIN, 0},
                      over_ ? pollfd{-1, 0, 0} : session_.wanted()},
                     next());
    }
    guard_.reset();
    record_end();
    release_lease();
    report_renewals(renewals_, tenure_, lost_, options_.verbose);
    command_.share_interrupt();
    return exit_status();
}

bool Supervision::group_is_gone() const {
    return command_.has_ended() && (!command_.has_group() || boot_now() >= gone_by_);
}

// Starts the guard, or replaces it if it has died. If the system cannot start a process, the next
// call tries again.
void Supervision::keep_guard() {
    if (guard_ && guard_->is_alive())
        return;
    try {
        auto successor =
            std::make_unique<Guard>(command_.group(), tenure_.deadlines(), tenure_.grace);
        if (guard_)
            say("the guard process has died and was replaced");
        guard_ = std::move(successor);
    } catch (const std::system_error &) {
        if (!guard_)
            throw; // the command does not run yet
    }
}

void Supervision::heed_signals() {
    for (const int each : signals_.take()) {
        if ((each == SIGTERM || each == SIGINT) && signals_.asks_to_end(each) &&
            !command_.has_ended())
            was_interrupted_ = true;
        if (each == loss_signal) {
            over_ = may_be_handed_over_ = true;
            lose("a hand-over got no answer");
        } else if (each == SIGCONT) {
            command_.resume();
        } else if (each != SIGCHLD && each != SIGTTOU) {
            kill(-command_.group(), each);
        }
    }
}

void Supervision::heed_renewals() {
    if (over_)
        return;
    switch (renewals_.advance()) {
    case Renewals::News::none:
        break;
    case Renewals::News::renewed:
        if (!lost_)
            guard_->extend(tenure_.deadlines());
        break;
    case Renewals::News::lost:
        over_ = true;
        lose("the server reports that " +
             std::string(tenure_.is_joint() ? "a tenure" : "the tenure") + " has ended");
        break;
    }
}

void Supervision::heed_time() {
    const Usec now = boot_now();
    const bool acted = guard_->has_acted();
    if (!lost_ && (acted || now >= tenure_.deadlines().term_at))
        lose(renewals_.trouble().empty() ? "no renewal succeeded in time" : renewals_.trouble());
    if (now >= kill_at_) {
        signal_group(command_.group(), SIGKILL);
        gone_by_ = std::min(gone_by_, now + patience);
        kill_at_ = now + patience;
    }
}

void Supervision::lose(const std::string &why) {
    if (lost_)
        return;
    lost_ = true;
    end_group(std::min(boot_now() + tenure_.grace, tenure_.deadlines().kill_at));
    say("lost the lease " + tenure_.label() + ", ending the command: " + why);
}

void Supervision::end_group(Usec kill_at) {
    const Usec now = boot_now();
    kill_at_ = std::min(kill_at_, kill_at);
    if (lost_)
        guard_->only_kill({now, kill_at_});
    if (kill_at_ > now)
        signal_group(command_.group(), SIGTERM);
}

void Supervision::heed_command() {
    command_.look();
    if (command_.has_ended()) {
        // Other processes of its group must not continue without the lease.
        if (kill_at_ == never && command_.has_group())
            end_group(boot_now() + tenure_.grace);
    } else if (command_.stopped_as_job()) {
        command_.stop_with_it();
    }
}

// Reaps orphans. leasectl becomes their parent if it is the first process of a container or a
// subreaper. Other functions reap the command and the guard, because they need the status.
void Supervision::reap_orphans() const {
    for (;;) {
        siginfo_t info = {};
        if (waitid(P_ALL, 0, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid == 0 ||
            info.si_pid == command_.group() || info.si_pid == guard_->pid())
            return;
        waitpid(info.si_pid, nullptr, WNOHANG);
    }
}

Usec Supervision::next() const {
    Usec next = kill_at_;
    if (command_.has_ended())
        next = std::min(next, boot_now() + group_pace);
    if (!lost_)
        next = std::min(next, tenure_.deadlines().term_at);
    return over_ ? next : std::min(next, renewals_.next());
}

// Many programs exit with 0 after TERM, with their work half done. That is no success.
void Supervision::record_end() {
    if (lost_ || !attempt_.has_started())
        return;
    const int status = command_.exit_status();
    const std::string detail =
        (was_interrupted_ ? "interrupted, exit status " : "exit status ") +
        std::to_string(status == exit_interrupted ? exit_signal + SIGINT : status);
    if (was_interrupted_ && status == exit_ok)
        say("the command was interrupted, so its exit status 0 does not count as a success");
    record_status_ =
        attempt_.finish(tenure_, status == exit_ok && !was_interrupted_, detail, signals_);
}

void Supervision::release_lease() {
    if (boot_now() >= tenure_.deadline()) // expired, for example while leasectl was stopped
        return;
    // If a failover has undone a hand-over, a release would admit a third owner beside the
    // successor.
    if (may_be_handed_over_ || (over_ && !tenure_.is_joint()))
        return;
    // If the command did not run, the next run need not wait for the time of --keep.
    const std::optional<Usec> keep = command_.was_run() ? options_.keep : std::nullopt;
    const Usec until = std::min(tenure_.deadline(), boot_now() + release_time);
    const std::optional<bool> was_ours = release(session_, tenure_, keep, until);
    if (was_ours && !*was_ours && !lost_) {
        lost_ = true;
        say("the lease " + tenure_.label() + " was lost before the command ended");
    }
}

int Supervision::exit_status() const {
    if (lost_)
        return exit_lost;
    const int status = command_.exit_status();
    if (command_.was_run())
        explain_line_ends(options_.command.front(), status);
    else
        explain_exec_error(options_, command_.exec_error());
    return status == exit_ok ? record_status_ : status;
}

} // namespace

int supervise(const RunOptions &options, Session &session, Signals &signals, const Tenure &tenure,
              Attempt &attempt) {
    std::optional<Supervision> supervision;
    try {
        supervision.emplace(options, session, signals, tenure, attempt);
    } catch (const std::system_error &error) { // the command was not run
        attempt.finish(tenure, false, error.what(), signals);
        release(session, tenure, std::nullopt, boot_now() + release_time);
        throw;
    }
    return supervision->run();
}

} // namespace leasectl
