#include "leasectl/run/run.hpp"

#include "leasectl/db/explain.hpp"
#include "leasectl/os/command.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/guard.hpp"
#include "leasectl/run/acquire.hpp"
#include "leasectl/run/release.hpp"
#include "leasectl/run/renewals.hpp"
#include "leasectl/run/report.hpp"
#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"
#include "leasectl/text/output.hpp"

#include <cerrno>
#include <cstring>
#include <memory>
#include <system_error>

#include <sys/wait.h>
#include <unistd.h>

namespace leasectl {

namespace {

constexpr Usec release_time = 5 * second;
constexpr Usec group_pace = 20 * millisecond; // no signal reports that a group has become empty
// Time for KILL to take effect. Processes that still exist then belong to another user or are
// blocked in the kernel.
constexpr Usec patience = second;

// One run, from the grant to the end of the command.
class Supervision {
public:
    Supervision(const RunOptions &options, Session &session, Signals &signals, Tenure tenure);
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
    void release_lease();
    int exit_status() const;
    Usec next() const;

    const RunOptions &options_;
    Session &session_;
    Signals &signals_;
    Tenure tenure_;
    Renewals renewals_;
    Poller poller_;
    Command command_;
    std::unique_ptr<Guard> guard_;
    Usec kill_at_ = never; // time of KILL for the rest of the group
    Usec gone_by_ = never;
    bool lost_ = false;
    bool over_ = false; // the server has reported the end of the tenure
};

// LEASE_NAME and LEASE_TOKEN are those of the first lease. LEASE_TOKENS has all of them.
std::vector<std::string> environment_of(const RunOptions &options, const Tenure &tenure) {
    std::string token;
    std::string tokens;
    for (std::size_t i = 0; i < tenure.names.size(); i++) {
        if (tenure.names[i] == options.name)
            token = tenure.tokens[i];
        tokens += (i > 0 ? ", " : "") + json_string(tenure.names[i]) + ": " + tenure.tokens[i];
    }
    return {"LEASE_NAME=" + options.name, "LEASE_OWNER=" + tenure.owner, "LEASE_TOKEN=" + token,
            "LEASE_TOKENS={" + tokens + "}"};
}

Supervision::Supervision(const RunOptions &options, Session &session, Signals &signals,
                         Tenure tenure)
    : options_(options), session_(session), signals_(signals), tenure_(std::move(tenure)),
      renewals_(session, tenure_, options.verbose),
      command_(options.command, environment_of(options, tenure_), signals) {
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
        poller_.wait({{signals_.fd(), POLLIN, 0}, {guard_->fd(), POLLIN, 0}, session_.wanted()},
                     next());
    }
    guard_.reset();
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
        if (each == SIGCONT)
            command_.resume();
        else if (each != SIGCHLD && each != SIGTTOU)
            kill(-command_.group(), each);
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

void Supervision::release_lease() {
    if (boot_now() >= tenure_.deadline()) // expired, for example while leasectl was stopped
        return;
    if (over_ && !tenure_.is_joint())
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
    if (!command_.was_run())
        say("could not run " + quoted(options_.command.front()) + ": " +
            std::strerror(command_.exec_error()));
    if (command_.lacks_shell())
        say("to run a shell command, use: sh -c 'COMMAND'");
    return command_.exit_status();
}

int supervise(const RunOptions &options, Session &session, Signals &signals, const Tenure &tenure) {
    std::optional<Supervision> supervision;
    try {
        supervision.emplace(options, session, signals, tenure);
    } catch (const std::system_error &) { // the command was not run
        release(session, tenure, std::nullopt, boot_now() + release_time);
        throw;
    }
    return supervision->run();
}

void tell_grant(const Tenure &tenure) {
    std::string line = "acquired " + tenure.label() + " as " + quoted(tenure.owner) + ", token";
    for (const std::string &token : tenure.tokens)
        line += " " + token;
    say(line);
}

// Returns an array literal with the functions that the run calls.
std::string functions_for(const RunOptions &options) {
    return std::string("{lease_renew,lease_release") +
           (options.names.size() > 1 ? ",lease_try_all,lease_acquire_all"
                                     : ",lease_try,lease_token,lease_acquire") +
           (options.note ? ",lease_set_note}" : "}");
}

} // namespace

int run_command(int argc, char **argv) {
    RunOptions options = read_run_options(argc, argv);
    Signals signals;
    Session session(options.connection, std::min(options.ttl / 6, longest_silence));
    Acquisition acquisition(options, session, signals);
    const int status = acquisition.run();
    if (status == exit_ok) {
        if (options.verbose)
            tell_grant(acquisition.tenure());
        return supervise(options, session, signals, acquisition.tenure());
    }
    if (status == exit_no_permission)
        suggest_grants(session, functions_for(options));
    if (acquisition.may_be_held())
        release(session, acquisition.tenure(), std::nullopt, boot_now() + release_time);
    return status == exit_not_acquired ? options.conflict_status : status;
}

} // namespace leasectl
