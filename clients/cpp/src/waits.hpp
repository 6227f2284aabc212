// Queues the waiters of a process, and limits how many of them wait on a connection.
// Invariant: only the first waiter for each name talks to the server. By default, four waiters get
// a connection, and more are admitted one at a time while the server has spare connections.
#pragma once

#include "connections.hpp"

namespace pg_lease::detail {

// The waiting threads call this class. mutex_ protects queues_, and the other fields synchronize
// themselves.
class Waits {
public:
    explicit Waits(std::optional<int> limit)
        : is_adaptive_(!limit), permits_(limit.value_or(min_permits)) {}

    // A waiter's permission to block on a connection.
    class Permit : public Queue::Slot {
    public:
        explicit Permit(Waits &waits) : Slot(waits.permits_), waits_(waits) {}
        ~Permit() {
            // Unused permits would let many waiters connect at the same time later.
            if (waits_.is_adaptive_)
                waits_.permits_.shrink(min_permits);
        }

        // If this waiter got the last permit, checks whether the server can take another waiter.
        Response admit_next(Session &session, Instant until, const Signal *interrupt) {
            if (!waits_.is_adaptive_ || !is_last() || has_checked_)
                return {};
            Response response = waits_.check_limit(session, until, interrupt);
            has_checked_ = response.is_ok();
            return response;
        }

    private:
        Waits &waits_;
        bool has_checked_ = false;
    };

    // Returns whether the application has left the limit to the library.
    bool is_adaptive() const { return is_adaptive_; }

    // Admits one more waiter if the server has spare connections. Returns an error only if the
    // session has become unusable.
    Response check_limit(Session &session, Instant until, const Signal *interrupt) {
        Response response =
            session.check_spare_connections(max_usage_for_waiters, until, interrupt);
        if (!session.is_open() || session.is_busy())
            return response;
        next_check_ = response.is_true() ? never : now() + spare_check_interval;
        permits_.resize(min_permits, response.is_true() ? 1 : -1);
        return {};
    }

    // Returns true to one polling waiter per spare check interval while the server is full.
    bool should_check_limit() {
        Instant due = next_check_;
        return now() >= due &&
               next_check_.compare_exchange_strong(due, now() + spare_check_interval);
    }

    // Returns the queue for these names, which exists as long as it has a waiter.
    std::shared_ptr<Queue> queue_for(const std::set<std::string> &names) {
        const std::lock_guard guard(mutex_);
        const auto entry = queues_.try_emplace(names).first;
        entry->second.waiters++;
        return {&entry->second.queue, [this, entry](Queue *) {
                    const std::lock_guard leaving(mutex_);
                    if (--entry->second.waiters == 0)
                        queues_.erase(entry);
                }};
    }

private:
    static constexpr int min_permits = 4;

    struct NameQueue {
        Queue queue{1};
        int waiters = 0;
    };

    const bool is_adaptive_;
    Queue permits_;
    std::atomic<Instant> next_check_{never}; // It is `never` unless the server is full.
    std::mutex mutex_;
    std::map<std::set<std::string>, NameQueue> queues_;
};

} // namespace pg_lease::detail
