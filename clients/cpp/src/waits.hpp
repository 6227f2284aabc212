// Orders the waiters of a process, and limits the connections on which they wait.
// Invariant: of the waiters for one name, only the first one talks to the server. By default, four
// names get a connection, and further ones one at a time while the server has room.
#pragma once

#include "connections.hpp"

namespace pg_lease::detail {

class Waits {
public:
    explicit Waits(std::optional<int> limit) : adapts_(!limit), places_(limit.value_or(least)) {}

    // A name's claim to a connection, and so to a place in the server's queue
    class Place : NonCopyable {
    public:
        explicit Place(Waits &waits) : waits_(waits), turn_(waits.places_) {}
        ~Place() {
            if (waits_.adapts_) // or many names could connect at once later
                waits_.places_.shrink(least);
        }

        bool comes(Instant until, const Signal *interrupt) { return turn_.comes(until, interrupt); }

        // The name that has got the last connection asks whether the next one can have one, too.
        Answer make_room(Session &session, Instant until, const Signal *interrupt) {
            if (!waits_.adapts_ || !turn_.has_last_place() || has_asked_)
                return {};
            Answer answer = waits_.ask_for_room(session, until, interrupt);
            has_asked_ = answer.is_result();
            return answer;
        }

    private:
        Waits &waits_;
        Queue::Turn turn_;
        bool has_asked_ = false;
    };

    // Admits one more name if the server has room.
    // Returns a failure only if the session cannot go on.
    Answer ask_for_room(Session &session, Instant until, const Signal *interrupt) {
        Answer answer =
            session.ask(has_room_statement, {std::to_string(session.process())}, until, interrupt);
        if (!session.is_open() || session.is_busy())
            return answer;
        full_until_ = now() + limit_check_interval;
        is_full_ = !answer.is_true();
        places_.resize(least, answer.is_true() ? 1 : -1);
        return {};
    }

    // Returns true to one of the polled names when the last answer "no room" is old.
    bool should_ask_again() {
        Instant due = full_until_;
        return is_full_ && now() >= due &&
               full_until_.compare_exchange_strong(due, now() + limit_check_interval);
    }

    // Call it for a name that got no connection. Returns true once, if the default is the reason.
    bool is_polling_news() { return is_full_ && !has_told_.exchange(true); }

    // Returns the queue for these names, which lasts as long as it has a waiter.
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
    static constexpr int least = 4;

    struct Line {
        Queue queue{1};
        int waiters = 0;
    };

    const bool adapts_;
    Queue places_;
    std::atomic<bool> is_full_{false};
    std::atomic<Instant> full_until_{0s};
    std::atomic<bool> has_told_{false};
    std::mutex mutex_;
    std::map<std::set<std::string>, Line> queues_;
};

} // namespace pg_lease::detail
