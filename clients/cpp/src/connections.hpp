// Shares the connections of a Leases object.
// Invariant: while a lease is held, no call or wait takes the connection that renewals need. Only
// a holder borrows it, if no login succeeds.
#pragma once

#include "background.hpp"
#include "queue.hpp"
#include "session.hpp"

namespace pg_lease::detail {

class Connections {
public:
    using Talk = std::function<Answer(Session &)>;

    Connections(std::shared_ptr<Source> source, int limit)
        : source_(std::move(source)), calls_(limit) {}

    // Lends a session to `talk`, and connects if necessary. A call first waits for its turn.
    Answer with(const Demand &demand, const Talk &talk) {
        std::optional<Queue::Turn> turn;
        if (demand.use == Use::renewal) // if a holder keeps its session for longer, it connects
            turn.emplace(renewals_).comes(now() + demand.patience / 2, demand.interrupt);
        else if (demand.use != Use::wait &&
                 (time_left(demand.until, demand.interrupt) <= 0s ||
                  !turn.emplace(calls_).comes(demand.turn_until, demand.interrupt)))
            return {Answer::Kind::no_turn, "", "no connection became free in time", ""};
        Loan loan(*this, demand.use);
        if (loan.session)
            return talk(*loan.session);
        if (demand.use == Use::holder && now() < logins_fail_until_.load())
            if (auto answer = with_renewer(demand, talk))
                return std::move(*answer);
        auto fresh = std::make_unique<Session>();
        if (Answer failure = fresh->open(*source_, demand); !failure.is_result()) {
            logins_fail_until_ = now() + connect_failure_window;
            return demand.use == Use::holder ? with_renewer(demand, talk).value_or(failure)
                                             : failure;
        }
        logins_fail_until_ = 0s;
        loan.session = std::move(fresh);
        return talk(*loan.session);
    }

    // Sends one statement. `until` includes the wait for a session.
    Answer ask(const std::string &sql, const Values &values, const Times &times, Instant until) {
        return with(Demand(times, until),
                    [&](Session &session) { return session.ask(sql, values, until); });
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

    // An idle session, if there is one. The end of the scope gives it back, or the one put there.
    struct Loan : NonCopyable {
        Loan(Connections &its_owner, Use its_use)
            : owner(its_owner), use(its_use), session(owner.take_idle(use)) {}
        ~Loan() {
            const Finally without_exceptions([this] { owner.give_back(use, std::move(session)); });
        }

        Connections &owner;
        const Use use;
        std::unique_ptr<Session> session;
    };

    // Lends the session of the renewer. Returns nothing if that has none.
    std::optional<Answer> with_renewer(const Demand &demand, const Talk &talk) {
        Queue::Turn turn(renewals_);
        if (!turn.comes(std::min(demand.until, now() + slot_timeout), demand.interrupt) ||
            now() >= demand.until)
            return std::nullopt;
        const Loan loan(*this, Use::renewal);
        if (!loan.session)
            return std::nullopt;
        loan.session->is_for_renewals = true;
        return talk(*loan.session);
    }

    std::size_t reserved() const { return tenures_ > 0 && renewing_ == 0 ? 1 : 0; }

    // Closes the connections that have been idle for long. Returns when to look again.
    Instant trim() {
        for (; idle_.size() > reserved(); idle_.pop_front())
            if (const Instant end = idle_.front()->idle_since + idle_time_; now() < end)
                return end;
        if (idle_.empty())
            return never;
        idle_.front()->idle_since = now(); // it does not age while it is kept for renewals
        return now() + 1s;
    }

    std::unique_ptr<Session> take_idle(Use use) {
        std::unique_lock lock(mutex_);
        if (use == Use::renewal)
            renewing_++;
        if (use == Use::holder) // a session that has ended must not pass for that of the renewer
            idle_.remove_if([](const auto &session) { return !session->is_idle(); });
        for (; idle_.size() > reserved(); lock.lock()) {
            std::unique_ptr<Session> session = std::move(idle_.back());
            idle_.pop_back();
            lock.unlock();
            // trim() is late if the process was frozen.
            const bool is_old = now() > session->idle_since + idle_timeout;
            if ((use == Use::renewal || !is_old) && session->is_idle())
                return session;
        }
        return nullptr;
    }

    void give_back(Use use, std::unique_ptr<Session> session) {
        const std::lock_guard guard(mutex_);
        if (use == Use::renewal)
            renewing_--;
        if (!session || session->is_busy())
            return;
        if (!session->is_open()) {
            // The others probably have the same trouble. But a holder may only have met a lock.
            while (idle_.size() > (use == Use::holder ? reserved() : 0))
                idle_.pop_front();
            return;
        }
        session->idle_since = now();
        session->is_for_renewals = false;
        idle_.push_back(std::move(session));
        timer_.plan(trim());
    }

    const std::shared_ptr<Source> source_;
    Queue calls_;
    Queue renewals_{1}; // the renewer, and the holders that need its session
    std::atomic<Instant> logins_fail_until_{0s};
    std::mutex mutex_;
    std::list<std::unique_ptr<Session>> idle_; // the oldest first
    Duration idle_time_ = idle_timeout;
    int tenures_ = 0;
    int renewing_ = 0;
    Timer timer_{[this] {
        const std::lock_guard guard(mutex_);
        return trim();
    }};
};

} // namespace pg_lease::detail
