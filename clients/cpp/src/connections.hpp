// Shares the connections of a Leases object.
// Invariant: while a lease is held, no call or wait takes the connection that renewals need. Only
// a holder borrows it, if no login succeeds.
#pragma once

#include "background.hpp"
#include "queue.hpp"
#include "session.hpp"

namespace pg_lease::detail {

using Operation = std::function<Response(Session &)>;

class Connections {
public:
    Connections(std::shared_ptr<Source> source, int limit)
        : source_(std::move(source)), calls_(limit) {}

    // Lends a session to `talk`, and connects if necessary. A call first waits for its turn.
    Response with_session(const Request &request, const Operation &operation) {
        std::optional<Queue::Slot> slot;
        if (request.use == Use::renewal) // if a holder keeps its session for longer, it connects
            slot.emplace(renewals_).wait(now() + request.timeout / 2, request.interrupt);
        else if (request.use != Use::wait &&
                 (time_left(request.until, request.interrupt) <= 0s ||
                  !slot.emplace(calls_).wait(request.slot_until, request.interrupt)))
            return {Response::Kind::no_slot, "", "no connection became free in time", ""};
        Checkout checkout(*this, request.use);
        if (checkout.session)
            return operation(*checkout.session);
        const bool is_holder = request.use == Use::holder;
        if (is_holder && now() < connect_fails_until_.load())
            if (auto response = with_reserved(request, operation))
                return std::move(*response);
        auto fresh = std::make_unique<Session>();
        if (Response failure = fresh->open(*source_, request); !failure.is_ok()) {
            connect_fails_until_ = now() + connect_failure_window;
            return is_holder ? with_reserved(request, operation).value_or(failure) : failure;
        }
        connect_fails_until_ = 0s;
        checkout.session = std::move(fresh);
        return operation(*checkout.session);
    }

    void count_tenures(int change) {
        const std::lock_guard guard(mutex_);
        tenures_ += change;
    }

    // From now on keeps only the connection for renewals, and only while a lease is held.
    void close() {
        const std::lock_guard guard(mutex_);
        idle_timeout_ = 0s;
        trim();
        timer_.schedule(now());
    }

private:
    // An idle session, if there is one. The end of the scope gives it back, or the one put there.
    struct Checkout : NonCopyable {
        Checkout(Connections &its_owner, Use its_use)
            : owner(its_owner), use(its_use), session(owner.take_idle(use)) {}
        ~Checkout() {
            const Finally without_exceptions([this] { owner.check_in(use, std::move(session)); });
        }

        Connections &owner;
        const Use use;
        std::unique_ptr<Session> session;
    };

    // Lends the session of the renewer. Returns nothing if that has none.
    std::optional<Response> with_reserved(const Request &request, const Operation &operation) {
        Queue::Slot slot(renewals_);
        if (!slot.wait(std::min(request.until, now() + slot_timeout), request.interrupt) ||
            now() >= request.until)
            return std::nullopt;
        const Checkout checkout(*this, Use::renewal);
        if (!checkout.session)
            return std::nullopt;
        checkout.session->is_for_renewals = true;
        return operation(*checkout.session);
    }

    std::size_t reserved() const { return tenures_ > 0 && renewing_ == 0 ? 1 : 0; }

    // Closes the connections that have been idle for long. Returns when to look again.
    Instant trim() {
        for (; idle_.size() > reserved(); idle_.pop_front())
            if (const Instant end = idle_.front()->idle_since + idle_timeout_; now() < end)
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

    void check_in(Use use, std::unique_ptr<Session> session) {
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
        timer_.schedule(trim());
    }

    const std::shared_ptr<Source> source_;
    Queue calls_;
    Queue renewals_{1}; // the renewer, and the holders that need its session
    std::atomic<Instant> connect_fails_until_{0s};
    std::mutex mutex_;
    std::list<std::unique_ptr<Session>> idle_; // the oldest first
    Duration idle_timeout_ = idle_timeout;
    int tenures_ = 0;
    int renewing_ = 0;
    Timer timer_{[this] {
        const std::lock_guard guard(mutex_);
        return trim();
    }};
};

} // namespace pg_lease::detail
