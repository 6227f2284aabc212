#include "waiting/poll.hpp"

#include "lease/place.hpp"

namespace lease {

namespace {

// If the leases are available but have waiters, lists that wait at different ones yield to each
// other. They would swap places forever, so a list only moves towards the first name then.
int choose_queue(const MultiRequest &request, const MultiAttempt &result) {
    for (int index = 0; result.attempt.outcome == Outcome::queued && index < result.index; index++)
        if (place_of(gate_tag(request.names.names[index]), request.claim.owner, GetUserId()))
            return index;
    return result.index;
}

} // namespace

Poll poll_lease(Table &table, const Request &request) {
    const Attempt attempt = grant_nowait(table, request, QueuePosition::none);
    if (attempt.outcome != Outcome::granted)
        return {std::nullopt, keep_place(request.name, request.claim.owner, request.ttl)};
    leave_place(gate_tag(request.name), request.claim.owner); // in case this was a renewal
    return {attempt.token, std::nullopt};
}

std::optional<int> poll_leases(Table &table, const MultiRequest &request, std::int64_t *tokens) {
    const MultiAttempt result = grant_all_nowait(table, request, /*queue_index=*/-1, tokens);
    const int index = result.is_granted() ? -1 : choose_queue(request, result);
    leave_other_places(request, index);
    if (result.is_granted())
        return std::nullopt;
    return keep_place(request.names.names[index], request.claim.owner, /*ttl=*/0);
}

void leave_other_places(const MultiRequest &request, int kept_index) {
    for (int index = 0; index < request.names.count && PlaceTable::find() != nullptr; index++) {
        CHECK_FOR_INTERRUPTS();
        if (index != kept_index)
            leave_place(gate_tag(request.names.names[index]), request.claim.owner);
    }
}

} // namespace lease
