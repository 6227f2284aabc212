#include "waiting/queue.hpp"

#include "lease/candidate.hpp"
#include "locks/gate.hpp"
#include "session/keepalive.hpp"

namespace lease {

namespace {

constexpr Usec max_fence_wait = 60000000;
constexpr Usec max_hand_over_wait = 1000000;

void wait_for_gate(const LOCKTAG &gate, LOCKMODE mode, const WaitLimit &limit) {
    if (wait_for_lock(gate, mode, limit))
        release_lock(gate, mode);
}

// Waits for the transactions that have passed a fence of an expired tenure. The wait is limited,
// because it blocks new fences of the holder. The holder may need them: a renewal that was not
// visible yet can have extended the tenure. The limit is long enough for the detection of
// deadlocks.
void wait_for_fences(const LOCKTAG &gate, const WaitLimit &limit) {
    const Usec until = read_clock() + (Usec)DeadlockTimeout * 1000 + max_fence_wait;
    wait_for_gate(gate, gate_exclusive, {Min(until, limit.deadline.value_or(until)), false});
}

// Waits until another attempt may succeed.
void wait_before_retry(const Attempt &attempt, const LOCKTAG &gate, const WaitLimit &limit) {
    switch (attempt.outcome) {
    case Outcome::unavailable:
    case Outcome::queued:
        sleep_until(next_poll_at(attempt.until, limit.deadline));
        break;
    case Outcome::gate_locked:
        wait_for_fences(gate, limit);
        break;
    case Outcome::row_locked:
    case Outcome::own_row_locked:
        wait_for_lockers(attempt.lockers, limit);
        break;
    case Outcome::granted:
    case Outcome::insert_deferred:
    case Outcome::changed:
    case Outcome::other_lease:
        break;
    }
}

Attempt open_and_grant(const WaitingCall &call, const Request &request, QueuePosition position) {
    return with_open_table(call, [&request, position](Table &table) {
        return grant_nowait(table, request, position);
    });
}

// Returns true if an attempt has left the session's own transaction with a transaction ID, because
// the row changed just before the write. While the session waits with that ID, VACUUM could remove
// nothing.
bool has_xid_after_failed_write(const WaitingCall &call) {
    return call.owns_transaction && TransactionIdIsValid(GetTopTransactionIdIfAny());
}

// Commits, and keeps the first place in the queue.
void commit_keeping_queue_lock(const LOCKTAG &queue) {
    LockAcquire(&queue, ExclusiveLock, true, false);
    PG_TRY();
    {
        SPI_commit();
        take_lock(queue, ExclusiveLock);
    }
    PG_FINALLY();
    { LockRelease(&queue, ExclusiveLock, true); }
    PG_END_TRY();
}

// Calls `try_grant` and waits in turn, until the lease is granted or the time is over, or until
// another lease is in the way. The last attempt comes after the deadline and waits for a purge, as
// a try does. Otherwise no session would get a lease that all of them tried while a purge locked
// its row.
template <typename TryGrant>
Attempt acquire_at_head(const WaitingCall &call, const Request &request, TryGrant try_grant) {
    const WaitLimit limit{call.deadline};
    const WaitLoop loop = begin_wait_loop();
    PurgeWait purge_wait;
    Attempt attempt;
    for (bool timed_out = false; !timed_out;) {
        const LOCKTAG gate = gate_tag(request.name); // messages of the server name the last gate
        timed_out = deadline_passed(call.deadline);
        begin_iteration(loop);
        // Waits for an uncommitted grant, release or break, which will change the row. Its commit
        // does not wake this session if the session came later. Waits for the gate, not for the
        // transaction, because ROLLBACK TO SAVEPOINT can release the gate earlier.
        if (is_held_by_transaction(gate, gate_shared)) {
            wait_for_gate(gate, gate_shared, limit);
            continue;
        }
        attempt = try_grant();
        if (attempt.outcome == Outcome::granted) {
            exit_unless_connected(client_is_reachable());
            break;
        }
        if (has_xid_after_failed_write(call)) {
            commit_keeping_queue_lock(queue_tag(gate));
            set_client_timeout(request.ttl); // the commit has lifted the limit
            timed_out = false; // try again, because the session may have missed a wake-up
        } else if (attempt.outcome == Outcome::other_lease) {
            break;
        } else if (!timed_out) {
            wait_before_retry(attempt, gate, limit);
        } else if (attempt.outcome == Outcome::row_locked) {
            timed_out = !wait_for_purge(attempt.lockers, purge_wait);
        }
    }
    end_wait_loop(loop);
    return attempt;
}

// Waits for the transactions that have locked the row of the owner's own tenure, at most until the
// tenure ends.
void wait_for_own_row(const WaitingCall &call, const Attempt &attempt) {
    wait_for_lockers(attempt.lockers,
                     {Min(attempt.until, call.deadline.value_or(attempt.until)), false});
}

// Extends the owner's own tenure after waiting for the transactions that have locked its row. Does
// this outside of the queue, where other sessions wait for the end of the same tenure. Returns
// nothing if the owner no longer holds the lease, or at the deadline.
std::optional<std::int64_t> renew_outside_queue(const WaitingCall &call, const Request &request) {
    const WaitLoop loop = begin_wait_loop();
    std::optional<std::int64_t> token;
    for (bool own = true; own && !token && !deadline_passed(call.deadline);) {
        begin_iteration(loop);
        const Attempt attempt = open_and_grant(call, request, QueuePosition::none);
        if (attempt.outcome == Outcome::granted)
            token = attempt.token;
        else if (has_xid_after_failed_write(call))
            SPI_commit();
        else if (attempt.outcome == Outcome::own_row_locked)
            wait_for_own_row(call, attempt);
        else
            own = false;
    }
    end_wait_loop(loop);
    return token;
}

// Waits for the turn in the queue of the lease, and then calls `try_grant` until it has a
// result.
template <typename TryGrant>
Attempt acquire_in_queue(const WaitingCall &call, const Request &request, TryGrant try_grant) {
    const LOCKTAG queue = queue_tag(gate_tag(request.name));
    if (!wait_for_lock(queue, ExclusiveLock, {call.deadline, false, true}))
        return {};
    const Attempt attempt = acquire_at_head(call, request, try_grant);
    // Keeps the place in the queue if the commit follows at once. Otherwise the next session in the
    // queue would only wait for the gate.
    if (attempt.outcome != Outcome::granted || !call.owns_transaction)
        release_lock(queue, ExclusiveLock);
    return attempt;
}

// Waits in the queue for a grant or a hand-over. A session that a holder has chosen just before the
// deadline waits for the commit. Otherwise its owner would hold the lease without knowing it.
Attempt acquire_as_candidate(const WaitingCall &call, Request request) {
    request.is_candidate = become_candidate(request, call.deadline);
    const Attempt attempt = acquire_in_queue(
        call, request, [&] { return open_and_grant(call, request, QueuePosition::head); });
    const bool was_chosen = withdraw_candidacy();
    if (attempt.outcome == Outcome::granted || !was_chosen)
        return attempt;
    wait_for_gate(gate_tag(request.name), gate_shared, {read_clock() + max_hand_over_wait});
    const Attempt last = open_and_grant(call, request, QueuePosition::none);
    if (last.outcome == Outcome::granted)
        exit_unless_connected(client_is_reachable());
    return last;
}

MultiAttempt open_and_grant(const WaitingCall &call, const MultiRequest &request, int queue_index,
                            std::int64_t *tokens) {
    return with_open_table(call, [&request, queue_index, tokens](Table &table) {
        return grant_all_nowait(table, request, queue_index, tokens);
    });
}

// Waits in the queue of one of the leases, and attempts to get all of them when it is the first
// there. Returns the last attempt, without its lockers.
MultiAttempt acquire_all_in_queue(const WaitingCall &call, const MultiRequest &request,
                                  int queue_index, std::int64_t *tokens) {
    withdraw_candidacy(); // of an earlier call that has failed
    MultiAttempt last{{Outcome::unavailable}, queue_index};
    acquire_in_queue(call, request.at(queue_index), [&]() -> Attempt {
        const MultiAttempt result = open_and_grant(call, request, queue_index, tokens);
        last = {{result.attempt.outcome}, result.index};
        if (!result.is_granted() && result.index != queue_index)
            return {Outcome::other_lease};
        return result.attempt;
    });
    return last;
}

// If all leases are available, sessions gather in the first queue, so that they do not swap places
// for ever. A session goes to a later queue only after that queue has stopped it twice in a row.
struct QueueChoice {
    int blocking_index = 0; // the place of the lease that has stopped the last attempt
    int queued_streak = 0;

    void record(const MultiAttempt &last) {
        queued_streak = last.attempt.outcome == Outcome::queued ? queued_streak + 1 : 0;
        blocking_index = last.index;
    }

    int choose(const Attempt &attempt, int index) {
        if (attempt.outcome != Outcome::queued || queued_streak < 2)
            return index;
        queued_streak = 0;
        return blocking_index;
    }
};

} // namespace

std::optional<std::int64_t> acquire_lease(const WaitingCall &call, const Request &request,
                                          bool own_row_locked) {
    if (own_row_locked) {
        const std::optional<std::int64_t> token = renew_outside_queue(call, request);
        if (token)
            return token;
    }
    set_client_timeout(request.ttl);
    const Attempt attempt = acquire_as_candidate(call, request);
    if (attempt.outcome != Outcome::granted)
        return std::nullopt;
    return attempt.token;
}

// An attempt outside of the queues finds the lease to wait for. This is never one that the owner
// holds, because other sessions wait in its queue for the end of that tenure.
bool acquire_leases(const WaitingCall &call, const MultiRequest &request, std::int64_t *tokens) {
    const WaitLoop loop = begin_wait_loop();
    PurgeWait purge_wait;
    QueueChoice choice;
    bool held = false;
    for (bool timed_out = false; !held && !timed_out;) {
        begin_iteration(loop);
        const auto [attempt, index] = open_and_grant(call, request, -1, tokens);
        if (attempt.outcome == Outcome::granted) {
            exit_unless_connected(client_is_reachable());
            held = true;
        } else if (has_xid_after_failed_write(call)) {
            SPI_commit();
        } else if (deadline_passed(call.deadline)) {
            timed_out = attempt.outcome != Outcome::row_locked ||
                        !wait_for_purge(attempt.lockers, purge_wait);
        } else if (attempt.outcome == Outcome::own_row_locked) {
            wait_for_own_row(call, attempt);
        } else {
            set_client_timeout(request.ttl);
            const MultiAttempt last =
                acquire_all_in_queue(call, request, choice.choose(attempt, index), tokens);
            choice.record(last);
            held = last.is_granted();
        }
    }
    end_wait_loop(loop);
    return held;
}

} // namespace lease
