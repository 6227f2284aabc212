#include "lease/give_up.hpp"

#include "lease/place.hpp"

namespace lease {

Withdrawal give_up_place(std::string_view name, Claim &claim, bool may_wait) {
    const bool shares_owner = claim.token == new_tenure_token;
    if (!shares_owner && (claim.token || PlaceTable::find() == nullptr))
        return Withdrawal::none;
    const LOCKTAG gate = gate_tag(name);
    for (std::int64_t settled = 0;;) {
        const std::optional<std::int64_t> offer = leave_settled_place(gate, claim.owner, settled);
        if (!offer)
            return shares_owner ? Withdrawal::withdrawn : Withdrawal::none;
        if (*offer == settled) {
            if (shares_owner && settled != 0)
                claim.token = settled;
            return Withdrawal::withdrawn;
        }
        // A hand-over holds the gate until its transaction ends.
        if (has_conflicting_holder(gate, gate_shared)) {
            if (!may_wait)
                return Withdrawal::conflict;
            take_lock(gate, gate_shared);
            release_lock(gate, gate_shared);
        }
        settled = *offer;
    }
}

} // namespace lease
