// Releases leases, in the background if a fence, other calls or an outage delay that.
// Invariant: a release that waits occupies no connection. It has one event, also if the server
// never confirms it, unless the caller learns of a loss.
#pragma once

#include "batches.hpp"
#include "events.hpp"

namespace pg_lease::detail {

struct Release {
    Claim claim;
    Instant expiry;
    bool is_event; // the application has got the grant, and no last event
    std::uint64_t fenced_transaction = 0;
    std::uint64_t taken_by = 0;    // the number of a thread
    bool is_behind_caller = false; // that transaction was open at the last try
    bool may_be_done = false;      // by a request whose answer was lost
    bool is_awaited = false;       // by drain(), because the server is there
    Duration pause = 60ms;         // in the background
    Instant began = now();
};

class Releases {
public:
    Releases(Connections &connections, Batches &batches, Events &events)
        : connections_(connections), batches_(batches), events_(events) {}
    ~Releases() { interrupt_.give(); }
    Releases(const Releases &) = delete;
    Releases &operator=(const Releases &) = delete;

    // Waits until `until`, or 0.2 s behind a fence, and then goes on in the background. Does not
    // wait for the caller's own fence. Returns the reason if the tenure had ended before.
    std::optional<std::string> release(Release release, Instant until) {
        const Instant fence_until = std::min(until, now() + 200ms);
        for (bool is_first = true;; is_first = false) {
            const Answer answer = ask(release, Demand(release.claim.times, until), is_first);
            if (answer.is_result() && !answer.is_true() && !release.may_be_done)
                return "it was over before the work ended" +
                       release.claim.about_role(answer.server->role);
            if (answer.is_result()) {
                emit(release, answer.sent);
                return std::nullopt;
            }
            const bool is_fenced = answer.sqlstate == "55P03";
            const Duration pause = is_fenced ? 30ms : 100ms;
            if (release.is_behind_caller) // which usually commits next
                release.pause = 10ms;
            else if (!answer.is_final() && now() + pause < (is_fenced ? fence_until : until)) {
                std::this_thread::sleep_for(pause);
                continue;
            }
            leave_unfinished(std::move(release), answer);
            return std::nullopt;
        }
    }

    // Waits up to five seconds for the releases in the background, and then gives them up.
    void drain() {
        std::unique_lock lock(mutex_);
        await(changed_, lock, now() + 5s, nullptr, [this] {
            return std::none_of(pending_.begin(), pending_.end(),
                                [](const auto &each) { return each.second.is_awaited; });
        });
        for (auto &[time, release] : pending_)
            give_up(release, "its Leases object was closed");
    }

    // Returns the title of a lease that the thread has taken, and whose release waits for its
    // fence.
    std::optional<std::string> kept_by_fence(std::uint64_t thread) {
        const std::lock_guard guard(mutex_);
        for (const auto &[time, release] : pending_)
            if (release.taken_by == thread && release.fenced_transaction != 0 && release.is_awaited)
                return release.claim.title;
        return std::nullopt;
    }

private:
    // Lets the caller go on: repeats the release in the background, unless its error would recur.
    void leave_unfinished(Release release, const Answer &answer) {
        release.is_awaited = answer.sqlstate == "55P03" || answer.kind == Answer::Kind::no_turn;
        if (!release.is_awaited)
            report(release.claim.log, release, answer.message);
        if (answer.is_final())
            emit(release, release.began);
        else
            postpone(std::move(release));
    }

    Answer ask(Release &release, Demand demand, bool is_first) {
        const Claim &claim = release.claim;
        demand.use = is_first ? Demand::Use::call : Demand::Use::holder;
        const auto alone = [&](Session &session) { return ask_over(session, release, demand); };
        Answer answer = is_first ? batches_.ask(Batches::Kind::release, claim, demand, alone)
                                 : connections_.with(demand, alone);
        release.may_be_done = release.may_be_done || answer.is_in_doubt();
        return answer;
    }

    static Answer ask_over(Session &session, Release &release, const Demand &demand) {
        const Claim &claim = release.claim;
        std::string sql = claim.statements->release;
        Values values = {claim.name, claim.owner, claim.keep_text(), claim.known_token()};
        if (!session.server->has_nowait)
            sql = for_old_server(sql);
        if (release.fenced_transaction != 0) {
            sql = unless_open(sql);
            values.emplace_back(std::to_string(release.fenced_transaction));
        }
        Answer answer = session.ask(sql, values, demand.until, demand.interrupt);
        release.is_behind_caller = answer.is_result() && answer.cells.empty();
        if (release.is_behind_caller)
            return {Answer::Kind::refusal, "", "its fenced transaction is still open", "55P03"};
        return answer;
    }

    void emit(Release &release, Instant since) {
        if (std::exchange(release.is_event, false))
            events_.emit("release", release.claim, since);
    }

    void report(const std::shared_ptr<Log> &log, const Release &release, const std::string &why) {
        events_.note(log, "release", "could not release " + release.claim.title + ": " + why);
    }

    // A release that is not awaited has had its line.
    void give_up(Release &release, const std::string &why) {
        if (std::exchange(release.is_awaited, false))
            report(events_.default_log, release, why);
        emit(release, release.began);
        release.expiry = 0s;
    }

    void postpone(Release release) {
        const std::lock_guard guard(mutex_);
        const Instant time = now() + release.pause;
        pending_.emplace(time, std::move(release));
        timer_.plan(time);
    }

    // Repeats the release that is due first. Only this thread removes one.
    Instant repeat() {
        std::unique_lock lock(mutex_);
        if (pending_.empty())
            return never;
        const auto first = pending_.begin();
        if (const Instant due = std::max(first->first, resume_at_); due > now())
            return due;
        const Demand demand(first->second.claim.times, std::min(now() + 5s, first->second.expiry),
                            &interrupt_);
        lock.unlock();
        const Answer answer = ask(first->second, demand, false);
        lock.lock();
        Release release = std::move(pending_.extract(first).mapped());
        changed_.notify_all();
        if (answer.kind == Answer::Kind::unsent) // the others would get no connection either
            resume_at_ = now() + 500ms;
        if (answer.is_result()) {
            emit(release, answer.sent);
            return now();
        }
        release.pause = std::min<Duration>(2 * release.pause, 500ms);
        const Instant next = now() + release.pause;
        if (answer.is_final() || next >= release.expiry)
            give_up(release, answer.message);
        else
            pending_.emplace(next, std::move(release));
        return now();
    }

    Connections &connections_;
    Batches &batches_;
    Events &events_;
    std::mutex mutex_;
    std::condition_variable changed_;
    std::multimap<Instant, Release> pending_; // by the time of the next try
    Instant resume_at_ = 0s;
    Signal interrupt_;
    Timer timer_{[this] { return repeat(); }};
};

} // namespace pg_lease::detail
