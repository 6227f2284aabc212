// Releases leases, in the background if a fence or other calls delay that.
// Invariant: a release that waits occupies no connection.
#pragma once

#include "calls.hpp"
#include "claim.hpp"

namespace pg_lease::detail {

class Releases {
public:
    explicit Releases(Calls &calls) : calls_(calls) {}

    // Tries until `until`, or behind a fence until the expiry. Returns false if the tenure had
    // ended before. Returns true if an answer was lost, because that request may have released the
    // lease.
    bool release(const Claim &claim, Instant until, Instant expiry, const Log &log) {
        const Instant return_at = now() + 200ms;
        for (bool may_be_done = false;;) {
            const Answer answer = ask(claim, until, may_be_done);
            if (answer.is_result())
                return answer.is_true() || may_be_done;
            const bool is_fenced = answer.sqlstate == "55P03";
            const Duration pause = is_fenced ? 30ms : 100ms;
            if (answer.kind == Answer::Kind::no_turn ||
                (is_fenced && now() + pause >= std::min(return_at, until))) {
                postpone(claim, expiry);
                return true;
            }
            if (answer.is_final() || now() + pause >= until) {
                report(log, claim, answer);
                return true;
            }
            std::this_thread::sleep_for(pause);
        }
    }

    // Waits up to five seconds for the releases in the background, and then gives them up.
    void drain() {
        std::unique_lock lock(mutex_);
        if (await(changed_, lock, now() + 5s, nullptr, [this] { return pending_.empty(); }))
            return;
        for (auto &each : pending_)
            each.second.until = 0s;
    }

private:
    struct Pending {
        Claim claim;
        Instant until;
        Duration pause;
    };

    static void report(const Log &log, const Claim &claim, const Answer &answer) {
        write_log(log, "could not release " + claim.title + ": " + answer.message);
    }

    Answer ask(const Claim &claim, Instant until, bool &may_be_done) {
        return calls_.with(Calls::Use::call, claim.times, until, nullptr, [&](Session &session) {
            const std::string sql = claim.statements->release;
            Answer answer = session.ask(session.is_old ? for_old_server(sql) : sql,
                                        claim.for_release(), until, nullptr);
            may_be_done = may_be_done || !(answer.is_result() || answer.is_rolled_back());
            return answer;
        });
    }

    void postpone(const Claim &claim, Instant expiry) {
        const std::lock_guard guard(mutex_);
        timer_.plan(pending_.emplace(now() + 60ms, Pending{claim, expiry, 60ms})->first);
    }

    // Repeats the release that is due first. Only this thread removes one.
    Instant repeat() {
        std::unique_lock lock(mutex_);
        if (pending_.empty())
            return never;
        const auto first = pending_.begin();
        if (first->first > now())
            return first->first;
        lock.unlock();
        bool may_be_done = false;
        const Answer answer = ask(first->second.claim, now() + 5s, may_be_done);
        lock.lock();
        Pending pending = std::move(pending_.extract(first).mapped());
        changed_.notify_all();
        if (answer.is_result())
            return now();
        pending.pause = std::min<Duration>(2 * pending.pause, 500ms);
        if (answer.is_final() || now() >= pending.until)
            report(nullptr, pending.claim, answer);
        else
            pending_.emplace(now() + pending.pause, pending);
        return now();
    }

    Calls &calls_;
    std::mutex mutex_;
    std::condition_variable changed_;
    std::multimap<Instant, Pending> pending_; // by the time of the next try
    Timer timer_{[this] { return repeat(); }};
};

} // namespace pg_lease::detail
