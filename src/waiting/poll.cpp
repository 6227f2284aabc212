#include "waiting/poll.hpp"

#include "lease/place.hpp"

namespace lease {

namespace {

// Returns the token of the lease's current tenure if that was handed over to the caller's place.
std::int64_t take_current_offer(Table &table, const Request &request) {
    LeaseTuple lease = find_tuple(table, request.name);
    const std::int64_t token = lease.row_or_null() != nullptr ? lease.row.token : 0;
    unpin_tuple(lease);
    return take_offer(gate_tag(request.name), request.claim.owner, token) ? token : 0;
}

} // namespace

Poll poll_lease(Table &table, Request request) {
    request.offer = take_current_offer(table, request);
    const Attempt attempt = grant_nowait(table, request, QueuePosition::none);
    if (attempt.outcome != Outcome::granted)
        return {std::nullopt, keep_place(request.name, request.claim.owner, request.ttl)};
    leave_place(gate_tag(request.name), request.claim.owner); // in case this was a renewal
    return {attempt.token, std::nullopt};
}

std::optional<int> poll_leases(Table &table, const MultiRequest &request, std::int64_t *tokens) {
    const MultiAttempt result = grant_all_nowait(table, request, /*queue_index=*/-1, tokens);
    leave_other_places(request, result.is_granted() ? -1 : result.index);
    if (result.is_granted())
        return std::nullopt;
    return keep_place(request.names.names[result.index], request.claim.owner, /*ttl=*/0);
}

void leave_other_places(const MultiRequest &request, int kept_index) {
    for (int index = 0; index < request.names.count && PlaceTable::find() != nullptr; index++) {
        CHECK_FOR_INTERRUPTS();
        if (index != kept_index)
            leave_place(gate_tag(request.names.names[index]), request.claim.owner);
    }
}

} // namespace lease
