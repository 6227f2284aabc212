#include "lease/grant.hpp"

#include "lease/recovery.hpp"
#include "lease/renew.hpp"
#include "lease/snapshot.hpp"
#include "lease/tokens.hpp"
#include "locks/gate.hpp"
#include "locks/wake.hpp"
#include "session/role.hpp"
#include "storage/durability.hpp"
#include "storage/row_write.hpp"

namespace lease {

namespace {

// The steps of an attempt, in the order of a grant.
Attempt attempt_once(Table &table, const Request &request, QueuePlace place);
std::optional<Usec> end_of_other_tenure(LeaseTuple &lease, const Claim &claim, Usec now);
Attempt attempt_after_start(const Table &table);
Attempt grant_available(LeaseTuple &lease, const Request &request, QueuePlace place);
Attempt grant_behind_gate(LeaseTuple &lease, const Request &request);
bool write_tenure(LeaseTuple &lease, const Row &next, Usec now);
Attempt insert_tenure(const LeaseTuple &lease, const Request &request);
Attempt extend_own(LeaseTuple &lease, const Request &request);

} // namespace

std::optional<std::int64_t> try_lease(Table &table, const Request &request, PurgeWait &purge_wait) {
    for (;;) {
        const Attempt attempt = attempt_grant(table, request, QueuePlace::none);
        if (attempt.outcome == Outcome::granted)
            return attempt.token;
        if (!wait_in_try(attempt, purge_wait))
            return std::nullopt;
    }
}

bool wait_in_try(const Attempt &attempt, PurgeWait &purge_wait) {
    if (attempt.outcome != Outcome::own_row_locked)
        return attempt.outcome == Outcome::row_locked &&
               wait_for_purge(attempt.lockers, purge_wait);
    wait_for_lockers(attempt.lockers, {attempt.until, true});
    return true;
}

Attempt attempt_grant(Table &table, const Request &request, QueuePlace place) {
    for (;;) {
        CHECK_FOR_INTERRUPTS();
        const Attempt attempt = attempt_once(table, request, place);
        if (attempt.outcome != Outcome::changed)
            return attempt;
    }
}

namespace {

Attempt attempt_once(Table &table, const Request &request, QueuePlace place) {
    LeaseTuple lease = locate_tuple(table, request.name);
    const Usec now = read_clock();
    if (const std::optional<Usec> end = end_of_other_tenure(lease, request.claim, now)) {
        release_tuple(lease);
        return {Outcome::unavailable, 0, *end};
    }
    read_tuple(lease);
    const Prospect prospect = prospect_of(lease, request, now);
    Attempt attempt;
    if (prospect == Prospect::unavailable) {
        attempt.until = *lease.row.expiry;
    } else if (!knows_grants_are_allowed(table)) {
        release_tuple(lease);
        return attempt_after_start(table);
    } else {
        attempt = prospect == Prospect::own ? extend_own(lease, request)
                                            : grant_available(lease, request, place);
    }
    release_tuple(lease);
    return attempt;
}

// Grants nothing during a recovery period, not even to the owner in the row. The server may have
// forgotten a release by this owner, and a grant to another one.
Attempt attempt_after_start(const Table &table) {
    const std::optional<Usec> end = end_of_recovery_period(table);
    return end ? Attempt{Outcome::unavailable, 0, *end} : Attempt{Outcome::changed};
}

// Returns the expiry if another owner holds the lease. Most failed tries read no more than this.
std::optional<Usec> end_of_other_tenure(LeaseTuple &lease, const Claim &claim, Usec now) {
    if (!BufferIsValid(lease.buffer))
        return std::nullopt;
    const Row row = owner_and_expiry_from_tuple(*lease.table, &lease.tuple);
    return claim_status_at(&row, claim, now) == ClaimStatus::held_by_other ? row.expiry
                                                                           : std::nullopt;
}

// The lease was available when it was read.
Attempt grant_available(LeaseTuple &lease, const Request &request, QueuePlace place) {
    const LOCKTAG gate = gate_tag(lease.name);
    if (place == QueuePlace::none && has_queue(gate))
        return {Outcome::unavailable};
    if (!try_lock(gate, gate_exclusive))
        return attempt_behind_fences(lease);
    const Attempt attempt = grant_behind_gate(lease, request);
    if (attempt.outcome == Outcome::granted)
        announce_grant(lease.name, attempt.token);
    else if (attempt.outcome != Outcome::insert_left)
        release_lock(gate, gate_exclusive);
    return attempt;
}

Attempt grant_behind_gate(LeaseTuple &lease, const Request &request) {
    if (lease.row_or_null() == nullptr)
        return insert_tenure(lease, request);
    switch (prepare_change(lease, Step::grant)) {
    case RowStatus::locked:
        return {Outcome::row_locked, 0, 0, lockers_of(lease)};
    case RowStatus::changed:
        return {Outcome::changed};
    case RowStatus::ready:
        break;
    }
    const Usec now = read_clock();
    if (state_at(&lease.row, now) != State::available) { // the clock was set back
        cancel_change(lease);
        return {Outcome::unavailable};
    }
    choose_commit(*lease.table, &lease.row, request.ttl, now);
    const Row next =
        start_tenure(lease, &lease.row, request.claim.owner, current_role(), request.ttl, now);
    if (!write_tenure(lease, next, now))
        return {Outcome::changed};
    return {Outcome::granted, next.token};
}

// Writes a new tenure over the last one. Logs an expired tenure, because its holder has crashed or
// was too slow. Returns false if another transaction has changed the row first.
bool write_tenure(LeaseTuple &lease, const Row &next, Usec now) {
    const bool expired = lease.row.owner && lease.row.expiry;
    const char *when = expired ? time_since(lease.row.expiry, now) : "";
    const char *last_tenure = expired ? describe_tenure(lease.row) : "";
    if (!change_row(lease, next))
        return false;
    end_asynchronous_write();
    if (expired)
        ereport(LOG_SERVER_ONLY,
                (errmsg("lease \"%s\" was taken over because its last tenure expired%s",
                        pnstrdup(lease.name.data(), lease.name.size()), when),
                 errdetail_internal("%s", last_tenure)));
    return true;
}

// Inserts the first tenure of a lease that has no row.
Attempt insert_tenure(const LeaseTuple &lease, const Request &request) {
    if (is_being_inserted(lease))
        return {Outcome::unavailable};
    // The lock precedes the clock, so that a wait for the table does not use up the TTL.
    lock_for_change(*lease.table);
    const Usec now = read_clock();
    choose_commit(*lease.table, nullptr, request.ttl, now);
    begin_asynchronous_write();
    NewRow next{lease.name, start_tenure(lease, nullptr, request.claim.owner, current_role(),
                                         request.ttl, now)};
    end_asynchronous_write(); // of the sequence
    if (request.later_insert != nullptr) {
        *request.later_insert = next;
        return {Outcome::insert_left};
    }
    for (int attempts = 0; attempts < 10; attempts++) {
        insert_rows(*lease.table, &next, 1);
        if (next.is_inserted)
            return {Outcome::granted, next.row.token};
        LeaseTuple other = find_tuple(*lease.table, lease.name);
        const bool exists = other.row_or_null() != nullptr;
        release_tuple(other);
        if (exists)
            return {Outcome::changed};
    }
    ereport(ERROR, (errcode(ERRCODE_TRIGGERED_DATA_CHANGE_VIOLATION),
                    errmsg("new row in \"dist_lock\" was suppressed by a trigger or rule"),
                    errhint("Check the triggers and rules on \"dist_lock\".")));
    pg_unreachable();
}

// The owner held the lease when it was read.
Attempt extend_own(LeaseTuple &lease, const Request &request) {
    const Usec expiry = *lease.row.expiry;
    const RowStatus status = prepare_change(lease, Step::renewal);
    if (status == RowStatus::locked)
        return {Outcome::own_row_locked, 0, expiry, lockers_of(lease)};
    if (status == RowStatus::changed)
        return {Outcome::changed};
    const Usec now = read_clock();
    if (claim_status(lease, request.claim, now) != ClaimStatus::holder) { // it has just expired
        cancel_change(lease);
        return {Outcome::changed};
    }
    const std::int64_t token = lease.row.token;
    const bool follows_tenure = lease.row.last_owner.has_value();
    if (!extend_tenure(lease, request, now))
        return {Outcome::changed};
    if (follows_tenure)
        warn_of_unseen_grant(*lease.table, lease.name, token);
    return {Outcome::granted, token};
}

} // namespace

void announce_grant(std::string_view name, std::int64_t token) {
    wake_watchers_at_commit(gate_tag(name));
    warn_of_old_snapshot(name, token);
}

Row start_tenure(const LeaseTuple &lease, const Row *last, std::string_view owner,
                 std::string_view role, Usec ttl, Usec now) {
    if (last != nullptr && !has_next_token(*last))
        ereport(ERROR,
                (errcode(ERRCODE_NUMERIC_VALUE_OUT_OF_RANGE),
                 errmsg("no token is left for lease \"%s\"",
                        pnstrdup(lease.name.data(), lease.name.size())),
                 errdetail("Token %lld in its row is too close to the maximum of type bigint.",
                           (long long)last->token),
                 errhint("If the token was inserted manually, set it to 0 in \"dist_lock\".")));
    const Usec expiry = expiry_after(now, ttl);
    const std::int64_t token = draw_token(*lease.table, last);
    note_own_grant(lease, token);
    return granted(last, {owner, role, ttl, expiry, token, now});
}

} // namespace lease
