// Hands out the connections of a Leases object, and keeps the idle ones. This library has no
// application pool to borrow from, so all connections are its own.
// Invariant: while a lease is held, one connection is reserved for renewals. Only a holder may use
// it for anything else, and only if connecting fails.
#pragma once

#include "background.hpp"
#include "queue.hpp"
#include "session.hpp"

namespace pg_lease::detail {

using Operation = std::function<Response(Session &)>;

// Any thread may call this class, and the timer's thread closes idle connections. mutex_ protects
// the fields below it, and is never held while connecting or running a statement.
class Connections {
public:
    Connections(std::shared_ptr<Source> source, int limit, const std::atomic<int> &tenure_count)
        : source_(std::move(source)), tenure_count_(tenure_count), calls_(limit) {}

    // Runs the operation on a session. After waiting for a slot, it uses the first of these that is
    // available: an idle session, a new one, or, for a holder, the renewer's. If connecting has
    // just failed, a holder tries the renewer's session before a new one.
    Response with_session(const Request &request, const Operation &operation) {
        const bool is_holder = request.use == Use::holder;
        const bool needs_slot = request.use == Use::call || is_holder;
        std::optional<Queue::Slot> slot;
        // If a holder is slow to return the reserved session, the renewer goes on and connects.
        if (request.use == Use::renewal)
            slot.emplace(renewals_).wait(now() + request.timeout / 2, request.interrupt);
        if (needs_slot && (time_left(request.until, request.interrupt) <= 0s ||
                           !slot.emplace(calls_).wait(request.slot_until, request.interrupt)))
            return {Response::Kind::no_slot, "",
                    "no connection became available in time: all are in use (raise the option "
                    "\"connections\")",
                    ""};

        std::unique_ptr<Session> session = check_out(request.use);
        const Finally afterwards([&] { check_in(request.use, std::move(session)); });
        if (session)
            return operation(*session);
        if (is_holder && now() < sharing_until_.load())
            if (auto response = with_reserved(request, operation))
                return std::move(*response);
        auto fresh = std::make_unique<Session>();
        if (Response failure = fresh->open(*source_, request); !failure.is_ok()) {
            sharing_until_ = now() + sharing_window;
            return is_holder ? with_reserved(request, operation).value_or(failure) : failure;
        }
        sharing_until_ = 0s;
        session = std::move(fresh);
        return operation(*session);
    }

    // Returns an idle session without waiting or connecting, or else null. The session occupies a
    // slot until the pointer is destroyed.
    std::shared_ptr<Session> take_spare(Use use) {
        const auto spare = std::make_shared<Spare>(*this, use);
        return spare->session ? std::shared_ptr<Session>(spare, spare->session.get()) : nullptr;
    }

    // Returns whether connecting works, and one more session would stay within Limits::connections.
    bool may_add_spare() {
        const std::lock_guard guard(mutex_);
        return idle_timeout_ > 0s && now() >= sharing_until_.load() &&
               static_cast<int>(idle_.size()) + renewing_ <= calls_.free_slots();
    }

    // Opens an idle session, if that is still allowed. Returns false if connecting fails or leads
    // to another role, which could not release the leases that are held.
    bool add_spare(const Request &request, const std::string &role) {
        if (!may_add_spare())
            return true;
        const Queue::Slot slot(calls_);
        if (!slot.is_admitted())
            return true;
        std::unique_ptr<Session> fresh = connect(request);
        if (!fresh || fresh->server->role != role)
            return false;
        add_idle(std::move(fresh));
        return true;
    }

    // Returns a new session, or null if connecting fails.
    std::unique_ptr<Session> connect(const Request &request) const {
        auto fresh = std::make_unique<Session>();
        return fresh->open(*source_, request).is_ok() ? std::move(fresh) : nullptr;
    }

    void add_idle(std::unique_ptr<Session> session) { check_in(Use::call, std::move(session)); }

    // From now on, keeps no idle connection except the one reserved for renewals.
    void close() {
        const std::lock_guard guard(mutex_);
        idle_timeout_ = 0s;
        trim();
        timer_.schedule(now());
    }

private:
    struct Spare : NonCopyable {
        Spare(Connections &its_owner, Use its_use) : owner(its_owner), use(its_use) {}
        ~Spare() {
            const Finally without_exceptions([this] {
                if (has_slot)
                    owner.check_in(use, std::move(session));
            });
        }

        Connections &owner;
        const Use use;
        Queue::Slot slot{owner.calls_};
        const bool has_slot = slot.is_admitted();
        std::unique_ptr<Session> session = has_slot ? owner.check_out(use) : nullptr;
    };

    // Runs the operation on the renewer's session. Returns nothing if that is not available.
    std::optional<Response> with_reserved(const Request &request, const Operation &operation) {
        Queue::Slot slot(renewals_);
        if (!slot.wait(std::min(request.until, now() + reserved_session_timeout),
                       request.interrupt) ||
            now() >= request.until)
            return std::nullopt;
        std::unique_ptr<Session> session = check_out(Use::renewal);
        const Finally afterwards([&] { check_in(Use::renewal, std::move(session)); });
        if (!session)
            return std::nullopt;
        session->is_for_renewals = true;
        return operation(*session);
    }

    static bool is_optional(Use use) { return use == Use::overlap || use == Use::limit_check; }

    // Returns how many idle sessions must be left for the renewer. Overlap leaves one even while
    // nothing is held, because an attempt in flight may be about to change that.
    std::size_t reserved(Use use = Use::call) const {
        return (tenure_count_ > 0 || is_optional(use)) && renewing_ == 0 ? 1 : 0;
    }

    // Closes the connections that have reached the idle timeout. Returns when to check again.
    Instant trim() {
        for (; idle_.size() > reserved(); idle_.pop_front())
            if (const Instant end = idle_.front()->idle_since + idle_timeout_; now() < end)
                return end;
        if (idle_.empty())
            return never;
        idle_.front()->idle_since = now(); // The reserved connection does not time out.
        return now() + idle_sweep_interval;
    }

    // Removes the newest idle session. If that would leave only the reserved one, the two swap
    // roles now and then, or the reserved one would time out and a busy caller would have to
    // connect.
    std::unique_ptr<Session> pop_idle(Use use) {
        if (idle_.size() == 2 && reserved(use) == 1 &&
            now() > idle_.front()->idle_since + idle_timeout / 2)
            idle_.reverse();
        std::unique_ptr<Session> session = std::move(idle_.back());
        idle_.pop_back();
        return session;
    }

    // Returns an idle session, or null. Either way, the caller must call check_in() later.
    std::unique_ptr<Session> check_out(Use use) {
        std::unique_lock lock(mutex_);
        if (use == Use::renewal)
            renewing_++;
        else if (use == Use::limit_check)
            is_checking_limit_ = true;
        else if (is_checking_limit_ && use != Use::overlap)
            await(checked_in_, lock, now() + slow_batch_delay, nullptr,
                  [this] { return !is_checking_limit_ || idle_.size() > reserved(); });
        if (use == Use::holder) // A dead session must not count as the reserved one.
            idle_.remove_if([](const auto &session) { return !session->is_idle(); });
        for (; idle_.size() > reserved(use); lock.lock()) {
            std::unique_ptr<Session> session = pop_idle(use);
            lock.unlock();
            // trim() may not have run yet if the process was paused.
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
        if (use == Use::limit_check)
            is_checking_limit_ = false;
        checked_in_.notify_all();
        if (!session || session->is_busy())
            return;
        if (!session->is_open()) {
            // After a failure the idle sessions are suspect, too. A holder leaves the reserved one
            // alone, because its statement may only have timed out behind a lock. So does overlap,
            // because its batch may contain a holder's release.
            while (idle_.size() > (use == Use::holder || is_optional(use) ? reserved() : 0))
                idle_.pop_front();
            return;
        }
        session->idle_since = now();
        session->is_for_renewals = false;
        idle_.push_back(std::move(session));
        timer_.schedule(trim());
    }

    const std::shared_ptr<Source> source_;
    const std::atomic<int> &tenure_count_;
    Queue calls_;       // This has one slot for each of Limits::connections.
    Queue renewals_{1}; // The renewer and holders take turns on the reserved session.
    std::atomic<Instant> sharing_until_{0s}; // The sharing window ends at this time.
    std::mutex mutex_;
    std::list<std::unique_ptr<Session>> idle_; // The oldest comes first.
    Duration idle_timeout_ = idle_timeout;     // close() sets it to zero.
    // This many threads have checked out a session for Use::renewal.
    int renewing_ = 0;
    bool is_checking_limit_ = false; // A session is checked out for Use::limit_check.
    std::condition_variable checked_in_;
    Timer timer_{[this] {
        const std::lock_guard guard(mutex_);
        return trim();
    }};
};

} // namespace pg_lease::detail
