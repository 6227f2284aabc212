#include "leasectl/run/supervision.hpp"

#include "leasectl/os/command.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/guard.hpp"
#include "leasectl/run/bad_command.hpp"
#include "leasectl/run/ending.hpp"
#include "leasectl/run/release.hpp"
#include "leasectl/run/renewals.hpp"
#include "leasectl/run/report.hpp"
#include "leasectl/text/duration.hpp"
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
constexpr Usec time_after_kill = second;

// What leasectl knows of its tenure. It only moves down this list.
enum class Hold {
    held,
    overdue,     // no renewal succeeded in time, but a release still may
    ended,       // the server has reported the end of the tenure
    handed_over, // perhaps: the hand-over got no answer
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
    void heed_signals();
    void heed_renewals();
    void heed_deadline();
    void heed_command();
    void reap_orphans() const;
    void lose(Hold hold, const std::string &why);
    void end_overdue_processes();
    void end_group(Usec kill_at);
    void kill_group();
    bool group_is_gone() const;
    void keep_guard();
    int record_end();
    void release_lease();
    Usec next() const;

    bool is_lost() const { return hold_ != Hold::held; }
    bool is_renewed() const { return hold_ <= Hold::overdue; }

    const RunOptions &options_;
    Session &session_;
    Signals &signals_;
    Attempt &attempt_;
    Tenure tenure_;
    Renewals renewals_;
    Poller poller_;
    Command command_;
    std::unique_ptr<Guard> guard_;
    Hold hold_ = Hold::held;
    Ending ending_;
    // The group ends in these steps. Each one sets the time of the next.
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
      tenure_(std::move(tenure)), renewals_(session, tenure_, options.verbose),
      command_(options.command, environment_of(options, tenure_, attempt), signals),
      term_at_(later(boot_now(), options.timeout)) {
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
        heed_deadline();
        heed_command();
        if (boot_now() >= term_at_)
            end_overdue_processes();
        if (boot_now() >= kill_at_)
            kill_group();
        reap_orphans();
        if (group_is_gone())
            break;
        keep_guard();
        poller_.wait({{signals_.fd(), POLLIN, 0},
                      {guard_->fd(), POLLIN, 0},
                      is_renewed() ? session_.wanted() : pollfd{-1, 0, 0}},
                     next());
    }
    guard_.reset();
    const int status = is_lost() ? exit_lost : record_end();
    release_lease();
    report_renewals(renewals_, tenure_, is_lost(), options_.verbose);
    command_.share_interrupt();
    if (is_lost())
        return exit_lost;
    if (command_.was_run())
        explain_line_ends(options_.command.front(), ending_.status);
    else
        explain_exec_error(options_, command_.exec_error());
    return status;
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
        const bool interrupts = (each == SIGTERM || each == SIGINT) && signals_.asks_to_end(each);
        if (interrupts && !command_.has_ended())
            ending_.interrupted_by = each;
        if (interrupts && command_.has_ended() && term_at_ != never)
            term_at_ = 0; // the other processes get no more time
        else if (each == loss_signal)
            lose(Hold::handed_over, "a hand-over got no answer");
        else if (each == SIGCONT)
            command_.resume();
        else if (each != SIGCHLD && each != SIGTTOU)
            kill(-command_.group(), each);
    }
}

void Supervision::heed_renewals() {
    if (!is_renewed())
        return;
    const Renewals::News news = renewals_.listen();
    renewals_.renew_if_due();
    if (news == Renewals::News::renewed && !is_lost())
        guard_->extend(tenure_.deadlines());
    if (news == Renewals::News::lost)
        lose(Hold::ended, std::string("the server reports that ") +
                              (tenure_.is_joint() ? "a tenure" : "the tenure") + " has ended");
}

void Supervision::heed_deadline() {
    if (guard_->has_acted() || boot_now() >= tenure_.deadlines().term_at)
        lose(Hold::overdue,
             renewals_.trouble().empty() ? "no renewal succeeded in time" : renewals_.trouble());
}

void Supervision::heed_command() {
    if (command_.has_ended())
        return;
    command_.look();
    // Other processes of the group may still write its output, as in "> >(gzip >file)".
    if (command_.has_ended() && kill_at_ == never)
        term_at_ = boot_now() + tenure_.grace;
    else if (command_.stopped_as_job())
        command_.stop_with_it();
}

void Supervision::lose(Hold hold, const std::string &why) {
    const bool is_news = !is_lost();
    hold_ = std::max(hold_, hold);
    if (!is_news)
        return;
    end_group(std::min(boot_now() + tenure_.grace, tenure_.deadlines().kill_at));
    say("lost the lease " + tenure_.label() + ", ending the command: " + why);
}

// Ends a command after its timeout, or the processes that a command has left behind. They must not
// continue without the lease.
void Supervision::end_overdue_processes() {
    if (group_is_gone())
        return;
    end_group(boot_now() + tenure_.grace);
    if (command_.has_ended()) {
        ending_.left_processes = true;
        say("the command has left processes behind, ending them (see --grace)");
    } else {
        ending_.timed_out = true;
        say("timed out after " + format_duration(options_.timeout) + ", ending the command");
    }
}

void Supervision::end_group(Usec kill_at) {
    const Usec now = boot_now();
    term_at_ = never;
    kill_at_ = std::min(kill_at_, kill_at);
    if (is_lost())
        guard_->only_kill({now, kill_at_});
    if (kill_at_ > now)
        signal_group(command_.group(), SIGTERM);
}

void Supervision::kill_group() {
    signal_group(command_.group(), SIGKILL);
    kill_at_ = boot_now() + time_after_kill;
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

Usec Supervision::next() const {
    return std::min({term_at_, kill_at_, command_.has_ended() ? boot_now() + group_pace : never,
                     is_lost() ? never : tenure_.deadlines().term_at,
                     is_renewed() ? renewals_.next() : never});
}

// Returns the exit status.
int Supervision::record_end() {
    ending_.status = command_.exit_status();
    const int record = attempt_.finish(tenure_, renewals_, signals_, ending_);
    if (ending_.interrupted_by != 0 && ending_.status == exit_ok && record != exit_ok)
        say("the command was interrupted, so its exit status 0 does not count as a success");
    return ending_.exit_status(record);
}

void Supervision::release_lease() {
    if (boot_now() >= tenure_.deadline()) // expired, for example while leasectl was stopped
        return;
    // If a failover has undone a hand-over, a release would admit a third owner beside the
    // successor.
    if (hold_ == Hold::handed_over || (hold_ == Hold::ended && !tenure_.is_joint()))
        return;
    // If the command did not run, the next run need not wait for the time of --keep.
    const std::optional<Usec> keep = command_.was_run() ? options_.keep : std::nullopt;
    const Usec until = std::min(tenure_.deadline(), boot_now() + release_time);
    const std::optional<bool> was_ours = release(session_, tenure_, keep, until);
    if (was_ours == false && !is_lost()) {
        hold_ = Hold::ended;
        say("the lease " + tenure_.label() + " was lost before the command ended");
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
        release(session, tenure, std::nullopt, boot_now() + release_time);
        throw;
    }
    return supervision->run();
}

} // namespace leasectl
