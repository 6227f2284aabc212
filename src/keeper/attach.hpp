// Attaches a lease to this session, so that the keeper renews it. See keeper.hpp for the protocol.
// Invariant: attaching succeeds only once a keeper runs for the table.
#ifndef LEASE_KEEPER_ATTACH_HPP
#define LEASE_KEEPER_ATTACH_HPP

#include "lease/claim.hpp"

namespace lease {

// Returns false if the claim is rejected. Errors: 53400 if no keeper can be started; lock timeout,
// deadlock or cancel while waiting.
bool attach_lease(Table &table, Oid function, std::string_view name, const Claim &claim);

// Returns false if the claim is rejected, or the lease is not attached to this session.
bool detach_lease(Table &table, std::string_view name, const Claim &claim);

} // namespace lease

#endif
