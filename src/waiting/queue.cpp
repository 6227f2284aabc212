#include "waiting/queue.hpp"

#include "lease/candidate.hpp"
#include "locks/gate.hpp"
#include "session/keepalive.hpp"

namespace lease {

namespace {

constexpr Usec longest_wait_for_fences = 60000000;
constexpr Usec longest_wait_for_hand_over = 1000000;

void wait_at_gate(const LOCKTAG &gate, LOCKMODE mode, const WaitLimit &limit) {
    if (wait_for_lock(gate, mode, limit))
        release_lock(gate, mode);
}

// Waits for the transactions that have passed a fence of an expired tenure. The wait is limited,
// because it blocks new fences of the holder. The holder may need them: a renewal that was not
// visible yet can have extended the tenure. The limit is long enough for the detection of
// deadlocks.
void wait_for_fences(const LOCKTAG &gate, const WaitLimit &limit) {
    const Usec until = read_clock() + (Usec)DeadlockTimeout * 1000 + longest_wait_for_fences;
    wait_at_gate(gate, gate_exclusive, {Min(until, limit.deadline.value_or(until)), false});
}

// Waits until another attempt may succeed.
void wait_after(const Attempt &attempt, const LOCKTAG &gate, const WaitLimit &limit) {
    switch (attempt.outcome) {
    case Outcome::unavailable:
    case Outcome::queued:
        sleep_until(next_round_at(attempt.until, limit.deadline));
        break;
    case Outcome::gate_locked:
        wait_for_fences(gate, limit);
        break;
    case Outcome::row_locked:
    case Outcome::own_row_locked:
        wait_for_lockers(attempt.lockers, limit);
        break;
    case Outcome::granted:
    case Outcome::insert_left:
    case Outcome::changed:
    case Outcome::elsewhere:
        break;
    }
}

Attempt attempt_briefly(const WaitingCall &call, const Request &request, QueuePlace place) {
    return read_briefly(
        call, [&request, place](Table &table) { return attempt_grant(table, request, place); });
}

// Returns true if an attempt has left the session's own transaction with a transaction ID, because
// the row changed just before the write. While the session waits with that ID, VACUUM could remove
// nothing.
bool has_needless_id(const WaitingCall &call) {
    return call.owns_transaction && TransactionIdIsValid(GetTopTransactionIdIfAny());
}

// Commits, and keeps the first place in the queue.
void commit_in_queue(const LOCKTAG &queue) {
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

// Calls `attempt_once` and waits in turn, until the lease is granted or the time is over, or until
// another lease is in the way. The last attempt comes after the deadline and waits for a purge, as
// a try does. Otherwise no session would get a lease that all of them tried while a purge locked
// its row.
template <typename AttemptOnce>
Attempt attempt_as_first(const WaitingCall &call, const Request &request,
                         AttemptOnce attempt_once) {
    const WaitLimit limit{call.deadline};
    const WaitLoop loop = begin_wait_loop();
    PurgeWait purge_wait;
    Attempt attempt;
    for (bool over = false; !over;) {
        const LOCKTAG gate = gate_tag(request.name); // messages of the server name the last gate
        over = is_over(call.deadline);
        begin_round(loop);
        // Waits for an uncommitted grant, release or break, which will change the row. Its commit
        // does not wake this session if the session came later. Waits for the gate, not for the
        // transaction, because ROLLBACK TO SAVEPOINT can release the gate earlier.
        if (is_held_by_transaction(gate, gate_shared)) {
            wait_at_gate(gate, gate_shared, limit);
            continue;
        }
        attempt = attempt_once();
        if (attempt.outcome == Outcome::granted) {
            require_client(client_answers());
            break;
        }
        if (has_needless_id(call)) {
            commit_in_queue(queue_tag(gate));
            limit_silence(request.ttl); // the commit has lifted the limit
            over = false;               // try again, because the session may have missed a wake-up
        } else if (attempt.outcome == Outcome::elsewhere) {
            break;
        } else if (!over) {
            wait_after(attempt, gate, limit);
        } else if (attempt.outcome == Outcome::row_locked) {
            over = !wait_for_purge(attempt.lockers, purge_wait);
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
std::optional<std::int64_t> extend_outside_queue(const WaitingCall &call, const Request &request) {
    const WaitLoop loop = begin_wait_loop();
    std::optional<std::int64_t> token;
    for (bool own = true; own && !token && !is_over(call.deadline);) {
        begin_round(loop);
        const Attempt attempt = attempt_briefly(call, request, QueuePlace::none);
        if (attempt.outcome == Outcome::granted)
            token = attempt.token;
        else if (has_needless_id(call))
            SPI_commit();
        else if (attempt.outcome == Outcome::own_row_locked)
            wait_for_own_row(call, attempt);
        else
            own = false;
    }
    end_wait_loop(loop);
    return token;
}

// Waits for the turn in the queue of the lease, and then calls `attempt_once` until it has a
// result.
template <typename AttemptOnce>
Attempt attempt_in_queue(const WaitingCall &call, const Request &request,
                         AttemptOnce attempt_once) {
    const LOCKTAG queue = queue_tag(gate_tag(request.name));
    if (!wait_for_lock(queue, ExclusiveLock, {call.deadline, false, true}))
        return {};
    const Attempt attempt = attempt_as_first(call, request, attempt_once);
    // Keeps the place in the queue if the commit follows at once. Otherwise the next session in the
    // queue would only wait for the gate.
    if (attempt.outcome != Outcome::granted || !call.owns_transaction)
        release_lock(queue, ExclusiveLock);
    return attempt;
}

// Waits in the queue for a grant or a hand-over. A session that a holder has chosen just before the
// deadline waits for the commit. Otherwise its owner would hold the lease without knowing it.
Attempt attempt_as_candidate(const WaitingCall &call, Request request) {
    request.is_candidate = become_candidate(request, call.deadline);
    const Attempt attempt = attempt_in_queue(
        call, request, [&] { return attempt_briefly(call, request, QueuePlace::first); });
    const bool was_chosen = withdraw_candidacy();
    if (attempt.outcome == Outcome::granted || !was_chosen)
        return attempt;
    wait_at_gate(gate_tag(request.name), gate_shared, {read_clock() + longest_wait_for_hand_over});
    const Attempt last = attempt_briefly(call, request, QueuePlace::none);
    if (last.outcome == Outcome::granted)
        require_client(client_answers());
    return last;
}

JointAttempt attempt_briefly(const WaitingCall &call, const JointRequest &request, int awaited,
                             std::int64_t *tokens) {
    return read_briefly(call, [&request, awaited, tokens](Table &table) {
        return attempt_grants(table, request, awaited, tokens);
    });
}

// Waits in the queue of one of the leases, and attempts to get all of them when it is the first
// there. Returns the last attempt, without its lockers.
JointAttempt attempt_all_in_queue(const WaitingCall &call, const JointRequest &request, int awaited,
                                  std::int64_t *tokens) {
    withdraw_candidacy(); // of an earlier call that has failed
    JointAttempt last{{Outcome::unavailable}, awaited};
    attempt_in_queue(call, request.at(awaited), [&]() -> Attempt {
        const JointAttempt joint = attempt_briefly(call, request, awaited, tokens);
        last = {{joint.attempt.outcome}, joint.place};
        if (!joint.is_granted() && joint.place != awaited)
            return {Outcome::elsewhere};
        return joint.attempt;
    });
    return last;
}

// If all leases are available, sessions gather in the first queue, so that they do not swap places
// for ever. A session goes to a later queue only after that queue has stopped it twice in a row.
struct QueueChoice {
    int obstacle = 0; // the place of the lease that has stopped the last attempt
    int times = 0;

    void note(const JointAttempt &last) {
        times = last.attempt.outcome == Outcome::queued ? times + 1 : 0;
        obstacle = last.place;
    }

    int choose(const Attempt &attempt, int place) {
        if (attempt.outcome != Outcome::queued || times < 2)
            return place;
        times = 0;
        return obstacle;
    }
};

} // namespace

std::optional<std::int64_t> acquire_lease(const WaitingCall &call, const Request &request,
                                          bool own_row_locked) {
    if (own_row_locked) {
        const std::optional<std::int64_t> token = extend_outside_queue(call, request);
        if (token)
            return token;
    }
    limit_silence(request.ttl);
    const Attempt attempt = attempt_as_candidate(call, request);
    if (attempt.outcome != Outcome::granted)
        return std::nullopt;
    return attempt.token;
}

// An attempt outside of the queues finds the lease to wait for. This is never one that the owner
// holds, because other sessions wait in its queue for the end of that tenure.
bool acquire_leases(const WaitingCall &call, const JointRequest &request, std::int64_t *tokens) {
    const WaitLoop loop = begin_wait_loop();
    PurgeWait purge_wait;
    QueueChoice choice;
    bool held = false;
    for (bool over = false; !held && !over;) {
        begin_round(loop);
        const auto [attempt, place] = attempt_briefly(call, request, -1, tokens);
        if (attempt.outcome == Outcome::granted) {
            require_client(client_answers());
            held = true;
        } else if (has_needless_id(call)) {
            SPI_commit();
        } else if (is_over(call.deadline)) {
            over = attempt.outcome != Outcome::row_locked ||
                   !wait_for_purge(attempt.lockers, purge_wait);
        } else if (attempt.outcome == Outcome::own_row_locked) {
            wait_for_own_row(call, attempt);
        } else {
            limit_silence(request.ttl);
            const JointAttempt last =
                attempt_all_in_queue(call, request, choice.choose(attempt, place), tokens);
            choice.note(last);
            held = last.is_granted();
        }
    }
    end_wait_loop(loop);
    return held;
}

} // namespace lease
