#include "lease/attempt.hpp"

#include "lease/candidate.hpp"
#include "locks/gate.hpp"
#include "locks/wake.hpp"

namespace lease {

namespace {

Attempt dry_run_change(LeaseTuple &lease, Step step, Outcome if_locked) {
    lease.changes_key = changes_key(lease.table->heap, step);
    const Lockers lockers = lockers_of(lease);
    if (!is_change_blocked(lockers))
        return {Outcome::granted};
    return {if_locked, 0, lease.row.expiry.value_or(0), lockers};
}

// The lease is available.
Attempt dry_run_grant(LeaseTuple &lease, QueuePlace place) {
    const LOCKTAG gate = gate_tag(lease.name);
    if (is_held_by_transaction(gate, gate_exclusive))
        return attempt_behind_fences(lease);
    const Attempt attempt =
        lease.row_or_null() != nullptr
            ? dry_run_change(lease, Step::grant, Outcome::row_locked)
            : Attempt{is_being_inserted(lease) ? Outcome::unavailable : Outcome::granted};
    if (attempt.outcome == Outcome::granted && place == QueuePlace::none && has_queue(gate))
        return {Outcome::queued};
    return attempt;
}

Attempt dry_run_once(LeaseTuple &lease, const Request &request, QueuePlace place) {
    switch (prospect_of(lease, request, read_clock())) {
    case Prospect::unavailable:
        return {Outcome::unavailable, 0, *lease.row.expiry};
    case Prospect::own:
        return dry_run_change(lease, Step::renewal, Outcome::own_row_locked);
    case Prospect::available:
        break;
    }
    return dry_run_grant(lease, place);
}

} // namespace

Prospect prospect_of(LeaseTuple &lease, const Request &request, Usec now) {
    const State state = state_at(lease.row_or_null(), now);
    if (state == State::available)
        return Prospect::available;
    const bool own = state == State::held &&
                     (!request.only_new_tenure || was_chosen_for(request, lease.row.token)) &&
                     claim_status(lease, request.claim, now) == ClaimStatus::holder;
    return own ? Prospect::own : Prospect::unavailable;
}

Prospect find_prospect(Table &table, const Request &request) {
    LeaseTuple lease = find_tuple(table, request.name);
    const Prospect prospect = prospect_of(lease, request, read_clock());
    release_tuple(lease);
    return prospect;
}

Attempt dry_run_attempt(Table &table, const Request &request, QueuePlace place) {
    for (;;) {
        CHECK_FOR_INTERRUPTS();
        LeaseTuple lease = find_tuple(table, request.name);
        const Attempt attempt = dry_run_once(lease, request, place);
        release_tuple(lease);
        if (attempt.outcome != Outcome::changed)
            return attempt;
    }
}

// An uncommitted renewal may extend the expired tenure, so the caller must wait for the row first.
// It holds no lock then, and does not block the next fences of the holder.
Attempt attempt_behind_fences(const LeaseTuple &lease) {
    if (BufferIsValid(lease.buffer)) {
        const Lockers lockers = lockers_of(lease);
        if (is_change_blocked(lockers))
            return {Outcome::row_locked, 0, 0, lockers};
        if (!is_unchanged(lease)) // the renewal has just committed
            return {Outcome::changed};
    }
    return {Outcome::gate_locked};
}

} // namespace lease
