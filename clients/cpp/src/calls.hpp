// Shares the connections of a Leases object.
// Invariant: while a lease is held, no call or wait takes the connection that renewals need.
#pragma once

#include "session.hpp"

namespace pg_lease::detail {

class Calls {
public:
    Calls(std::shared_ptr<Target> target, int connections)
        : target_(std::move(target)), queue_(connections) {}

    enum class Use { call, wait, renewal };

    // Borrows a session, connects if necessary, and returns talk(session). A call first waits for
    // its turn.
    template <class Talk>
    Answer with(Use use, const Times &times, Instant until, const Signal *interrupt,
                const Talk &talk) {
        const Duration patience = use == Use::renewal ? times.patience() : times.call_limit();
        std::optional<Queue::Turn> turn;
        if (use == Use::call &&
            !turn.emplace(queue_).comes(std::min(until, now() + patience), interrupt))
            return {Answer::Kind::no_turn, "", "no connection became free in time", ""};
        std::unique_ptr<Session> session = take(use);
        Answer answer = session->open(times, patience, until, interrupt);
        const bool was_open = answer.is_result();
        if (was_open)
            answer = talk(*session);
        give_back(use, std::move(session), was_open);
        return answer;
    }

    Answer ask(const std::string &sql, const Values &values, const Times &times, Instant until) {
        return with(Use::call, times, until, nullptr,
                    [&](Session &session) { return session.ask(sql, values, until, nullptr); });
    }

    void count_tenures(int change) {
        const std::lock_guard guard(mutex_);
        tenures_ += change;
    }

    // Closes the connections that were idle for a minute, except the last one. Returns when to look
    // again.
    Instant trim() {
        const std::lock_guard guard(mutex_);
        return trim_locked();
    }

    void close() {
        const std::lock_guard guard(mutex_);
        is_closed_ = true;
        trim_locked();
    }

private:
    std::size_t reserved() const { return tenures_ > 0 && !is_renewing_ ? 1 : 0; }

    Instant trim_locked() {
        for (; idle_.size() > reserved() + (is_closed_ ? 0 : 1); idle_.pop_front())
            if (const Instant end = idle_.front()->idle_since + 60s; !is_closed_ && now() < end)
                return end;
        return never;
    }

    std::unique_ptr<Session> take(Use use) {
        for (;;) {
            std::unique_lock lock(mutex_);
            is_renewing_ = is_renewing_ || use == Use::renewal;
            if (idle_.size() <= reserved())
                return std::make_unique<Session>(target_);
            std::unique_ptr<Session> session = std::move(idle_.back());
            idle_.pop_back();
            lock.unlock();
            if (session->is_idle())
                return session;
        }
    }

    void give_back(Use use, std::unique_ptr<Session> session, bool was_open) {
        const std::lock_guard guard(mutex_);
        is_renewing_ = is_renewing_ && use != Use::renewal;
        if (session->is_open()) {
            session->idle_since = now();
            idle_.push_back(std::move(session));
        } else if (was_open) {
            idle_.clear(); // they probably have the same trouble
        }
        trim_locked();
    }

    const std::shared_ptr<Target> target_;
    Queue queue_;
    std::mutex mutex_;
    std::list<std::unique_ptr<Session>> idle_; // the oldest first
    int tenures_ = 0;
    bool is_renewing_ = false;
    bool is_closed_ = false;
};

} // namespace pg_lease::detail
