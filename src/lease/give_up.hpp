// Removes the place of a waiter that gives up, as the first step of its release.
// Invariant: once the place is gone, a hand-over to it has either committed, so that the release
// finds the tenure, or never will.
#ifndef LEASE_LEASE_GIVE_UP_HPP
#define LEASE_LEASE_GIVE_UP_HPP

#include "lease/claim.hpp"

namespace lease {

enum class Withdrawal : std::uint8_t {
    none,      // the caller is no waiter
    withdrawn, // it is, and has no place any more
    conflict,  // a hand-over to it is not committed yet, and `may_wait` is false
};

// A claim with a real token belongs to a holder, and leaves the place of a waiter with the same
// owner alone. A claim with new_tenure_token gets the token that was handed over to the place, if
// any. Errors: lock timeout, deadlock or cancel while waiting for that hand-over.
Withdrawal give_up_place(std::string_view name, Claim &claim, bool may_wait);

} // namespace lease

#endif
