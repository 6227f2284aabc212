#include "lease/grant_all.hpp"

#include "locks/gate.hpp"
#include "locks/subtransaction.hpp"

namespace lease {

namespace {

// Calls `try_one` for each lease, in the order of the names, until one is not granted.
// Looks past leases that only have a queue, whose sessions may all wait for a later lease.
template <typename TryOne>
MultiAttempt find_first_failure(const MultiRequest &request, int queue_index, TryOne try_one) {
    MultiAttempt result;
    for_each_name(request.names, [&](int index) {
        const QueuePosition position =
            index == queue_index ? QueuePosition::head : QueuePosition::none;
        const Attempt attempt = try_one(index, position);
        const bool is_free =
            attempt.outcome == Outcome::granted || attempt.outcome == Outcome::queued;
        if (result.is_granted() || !is_free)
            result = {attempt, index};
        return is_free;
    });
    return result;
}

// Opens and closes the table itself, so that a subtransaction can undo all of it.
MultiAttempt grant_in_order(const MultiRequest &request, int queue_index, std::int64_t *tokens) {
    Table table = open_table(request.function, RowExclusiveLock);
    const MultiAttempt result =
        find_first_failure(request, queue_index, [&](int index, QueuePosition position) {
            const Attempt attempt = grant_nowait(table, request.at(index), position);
            tokens[index] = attempt.token;
            return attempt;
        });
    close_table(table);
    return result;
}

// A lease that the owner holds is extended without its gate.
int count_gates(Table &table, const MultiRequest &request) {
    int gates = 0;
    for_each_name(request.names, [&](int index) {
        CHECK_FOR_INTERRUPTS();
        gates +=
            look_up_availability(table, request.at(index)) != Availability::held_by_caller ? 1 : 0;
        return gates <= max_gates();
    });
    return gates;
}

} // namespace

// Looks at all leases before it changes one. So it has to undo changes only if another transaction
// takes or locks a lease at the same moment.
MultiAttempt grant_all_nowait(Table &table, const MultiRequest &request, int queue_index,
                              std::int64_t *tokens) {
    if (request.names.count > max_gates())
        check_gate_count(count_gates(table, request));
    MultiAttempt result =
        find_first_failure(request, queue_index, [&](int index, QueuePosition position) {
            return dry_run_grant(table, request.at(index), position);
        });
    close_primary_key(table);
    if (result.is_granted())
        in_subtransaction([&] {
            result = grant_in_order(request, queue_index, tokens);
            return result.is_granted();
        });
    return result;
}

bool try_leases(Table &table, const MultiRequest &request, std::int64_t *tokens) {
    PurgeWait purge_wait;
    for (;;) {
        const MultiAttempt result = grant_all_nowait(table, request, -1, tokens);
        if (result.is_granted())
            return true;
        if (!wait_if_retryable(result.attempt, purge_wait))
            return false;
    }
}

} // namespace lease
