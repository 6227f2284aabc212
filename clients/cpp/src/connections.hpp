// Shares the connections of a Leases object.
// Invariant: while a lease is held, no call or wait takes the connection that renewals need.
#pragma once

#include "session.hpp"

namespace pg_lease::detail {

class Connections {
public:
    using Talk = std::function<Answer(Session &)>;

    Connections(std::shared_ptr<Source> source, int limit)
        : source_(std::move(source)), queue_(limit) {}

    // Lends a session to `talk`, and connects if necessary. A call first waits for its turn.
    Answer with(const Demand &demand, const Talk &talk) {
        std::optional<Queue::Turn> turn;
        if (demand.use == Use::call &&
            (time_left(demand.until, demand.interrupt) <= 0s ||
             !turn.emplace(queue_).comes(demand.turn_until, demand.interrupt)))
            return {Answer::Kind::no_turn, "", "no connection became free in time", ""};
        std::unique_ptr<Session> session;
        const Finally lent([&] { give_back(demand.use, std::move(session)); });
        session = take_idle(demand.use);
        if (!session) {
            auto fresh = std::make_unique<Session>();
            if (Answer answer = fresh->open(*source_, demand); !answer.is_result())
                return answer;
            session = std::move(fresh);
            const std::lock_guard guard(mutex_);
            schema_ = session->server.schema;
        }
        return talk(*session);
    }

    // Sends one statement. `until` includes the wait for a session.
    Answer ask(const std::string &sql, const Values &values, const Times &times, Instant until) {
        return with(Demand(times, until),
                    [&](Session &session) { return session.ask(sql, values, until); });
    }

    // Returns where the last login has found the functions.
    std::string schema() {
        const std::lock_guard guard(mutex_);
        return schema_;
    }

    void count_tenures(int change) {
        const std::lock_guard guard(mutex_);
        tenures_ += change;
    }

    // From now on keeps only the connection for renewals, and only while a lease is held.
    void close() {
        const std::lock_guard guard(mutex_);
        idle_time_ = 0s;
        trim();
        timer_.plan(now());
    }

private:
    using Use = Demand::Use;

    std::size_t reserved() const { return tenures_ > 0 && !is_renewing_ ? 1 : 0; }

    // Closes the connections that have been idle for long. Returns when to look again.
    Instant trim() {
        for (; idle_.size() > reserved(); idle_.pop_front())
            if (const Instant end = idle_.front()->idle_since + idle_time_; now() < end)
                return end;
        return idle_.empty() ? never : now() + 1s;
    }

    std::unique_ptr<Session> take_idle(Use use) {
        for (;;) {
            std::unique_lock lock(mutex_);
            is_renewing_ = is_renewing_ || use == Use::renewal;
            if (idle_.size() <= reserved())
                return nullptr;
            std::unique_ptr<Session> session = std::move(idle_.back());
            idle_.pop_back();
            lock.unlock();
            if (session->is_idle())
                return session;
        }
    }

    void give_back(Use use, std::unique_ptr<Session> session) {
        const std::lock_guard guard(mutex_);
        is_renewing_ = is_renewing_ && use != Use::renewal;
        if (!session || session->is_busy())
            return;
        if (!session->is_open())
            return idle_.clear(); // they probably have the same trouble
        session->idle_since = now();
        idle_.push_back(std::move(session));
        timer_.plan(trim());
    }

    const std::shared_ptr<Source> source_;
    Queue queue_;
    std::mutex mutex_;
    std::list<std::unique_ptr<Session>> idle_; // the oldest first
    Duration idle_time_ = 10s;
    std::string schema_;
    int tenures_ = 0;
    bool is_renewing_ = false;
    Timer timer_{[this] {
        const std::lock_guard guard(mutex_);
        return trim();
    }};
};

} // namespace pg_lease::detail
