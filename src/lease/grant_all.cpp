#include "lease/grant_all.hpp"

#include "locks/gate.hpp"
#include "locks/subtransaction.hpp"

namespace lease {

namespace {

// Calls `attempt_one` for each lease, in the order of the names, until one is not granted.
// Looks past leases that only have a queue, whose sessions may all wait for a later lease.
template <typename AttemptOne>
JointAttempt attempt_each(const JointRequest &request, int awaited, AttemptOne attempt_one) {
    JointAttempt joint;
    for_each_name(request.names, [&](int place) {
        const QueuePlace queue = place == awaited ? QueuePlace::first : QueuePlace::none;
        const Attempt attempt = attempt_one(place, queue);
        const bool is_free =
            attempt.outcome == Outcome::granted || attempt.outcome == Outcome::queued;
        if (joint.is_granted() || !is_free)
            joint = {attempt, place};
        return is_free;
    });
    return joint;
}

// Opens and closes the table itself, so that a subtransaction can undo all of it.
JointAttempt grant_each(const JointRequest &request, int awaited, std::int64_t *tokens) {
    Table table = open_table(request.function, RowExclusiveLock);
    const JointAttempt joint = attempt_each(request, awaited, [&](int place, QueuePlace queue) {
        const Attempt attempt = attempt_grant(table, request.at(place), queue);
        tokens[place] = attempt.token;
        return attempt;
    });
    close_table(table);
    return joint;
}

// A lease that the owner holds is extended without its gate.
int count_gates(Table &table, const JointRequest &request) {
    int gates = 0;
    for_each_name(request.names, [&](int place) {
        CHECK_FOR_INTERRUPTS();
        gates += find_prospect(table, request.at(place)) != Prospect::own ? 1 : 0;
        return gates <= most_gates();
    });
    return gates;
}

} // namespace

// Looks at all leases before it changes one. So it has to undo changes only if another transaction
// takes or locks a lease at the same moment.
JointAttempt attempt_grants(Table &table, const JointRequest &request, int awaited,
                            std::int64_t *tokens) {
    if (request.names.count > most_gates())
        require_room_for_gates(count_gates(table, request));
    JointAttempt joint = attempt_each(request, awaited, [&](int place, QueuePlace queue) {
        return dry_run_attempt(table, request.at(place), queue);
    });
    close_index(table);
    if (joint.is_granted())
        in_subtransaction([&] {
            joint = grant_each(request, awaited, tokens);
            return joint.is_granted();
        });
    return joint;
}

bool try_leases(Table &table, const JointRequest &request, std::int64_t *tokens) {
    PurgeWait purge_wait;
    for (;;) {
        const JointAttempt joint = attempt_grants(table, request, -1, tokens);
        if (joint.is_granted())
            return true;
        if (!wait_in_try(joint.attempt, purge_wait))
            return false;
    }
}

} // namespace lease
