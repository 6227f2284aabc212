#include "lease/attempt.hpp"

#include "lease/candidate.hpp"
#include "lease/eviction.hpp"
#include "lease/place.hpp"
#include "locks/gate.hpp"

namespace lease {

namespace {

Attempt dry_run_change(LeaseTuple &lease, ChangeKind change_kind, Outcome if_locked) {
    lease.changes_key = changes_key(lease.table->heap, change_kind);
    const Lockers lockers = lockers_of(lease);
    if (!is_change_blocked(lockers))
        return {Outcome::granted};
    return {if_locked, 0, lease.row.expiry.value_or(0), lockers};
}

// Makes the checks of steps 2, 3 and 5 of grant_once(): the queue, the gate and the row lock. Here
// the queue comes last, so that `queued` means that nothing else is in the way.
Attempt dry_run_new_tenure(LeaseTuple &lease, const Request &request, QueuePosition position) {
    const LOCKTAG gate = gate_tag(lease.name);
    if (has_conflicting_holder(gate, gate_exclusive))
        return resolve_gate_conflict(lease, request);
    const Attempt attempt =
        lease.row_or_null() != nullptr
            ? dry_run_change(lease, ChangeKind::grant, Outcome::row_locked)
            : Attempt{is_being_inserted(lease) ? Outcome::unavailable : Outcome::granted};
    if (attempt.outcome == Outcome::granted)
        if (const std::optional<Usec> until = yield_to_waiters(gate, request.claim.owner, position))
            return {Outcome::queued, 0, *until};
    return attempt;
}

Attempt dry_run_once(LeaseTuple &lease, const Request &request, QueuePosition position) {
    switch (availability_of(lease, request, read_clock())) {
    case Availability::unavailable:
        return {Outcome::unavailable, 0, *lease.row.expiry};
    case Availability::held_by_caller:
        return dry_run_change(lease, ChangeKind::renewal, Outcome::own_row_locked);
    case Availability::available:
        break;
    }
    return dry_run_new_tenure(lease, request, position);
}

} // namespace

Availability availability_of(LeaseTuple &lease, const Request &request, Usec now) {
    const State state = state_at(lease.row_or_null(), now);
    if (state == State::available)
        return Availability::available;
    const bool own = state == State::held &&
                     (!request.only_new_tenure || was_chosen_for(request, lease.row.token) ||
                      is_offered(lease, request.claim.owner)) &&
                     claim_status(lease, request.claim, now) == ClaimStatus::holder;
    return own ? Availability::held_by_caller : Availability::unavailable;
}

Availability look_up_availability(Table &table, const Request &request) {
    LeaseTuple lease = find_tuple(table, request.name);
    const Availability availability = availability_of(lease, request, read_clock());
    unpin_tuple(lease);
    return availability;
}

Attempt dry_run_grant(Table &table, const Request &request, QueuePosition position) {
    for (;;) {
        CHECK_FOR_INTERRUPTS();
        LeaseTuple lease = find_tuple(table, request.name);
        const Attempt attempt = dry_run_once(lease, request, position);
        unpin_tuple(lease);
        if (attempt.outcome != Outcome::changed)
            return attempt;
    }
}

// The tenure may only look expired, because its renewal has not committed yet. A row lock therefore
// takes precedence: waiting for its transaction blocks nobody, whereas queueing for the gate would
// block the holder's next fences.
Attempt resolve_gate_conflict(LeaseTuple &lease, const Request &request) {
    if (BufferIsValid(lease.buffer)) {
        const Lockers lockers = lockers_of(lease);
        if (is_change_blocked(lockers))
            return {Outcome::row_locked, 0, 0, lockers};
        if (!is_unchanged(lease)) // the renewal has just committed
            return {Outcome::changed};
    }
    if (request.is_in_batch)
        return {Outcome::gate_locked};
    const Eviction eviction = evict_silent_fences(lease);
    if (eviction.has_ended_sessions)
        return {Outcome::changed};
    return {Outcome::gate_locked, 0, eviction.next_at};
}

} // namespace lease
