// Releases all leases of an owner.
// Invariant: a lease is released only if lease_release() would allow it.
#ifndef LEASE_LEASE_RELEASE_ALL_HPP
#define LEASE_LEASE_RELEASE_ALL_HPP

#include "lease/names.hpp"
#include "storage/table.hpp"

namespace lease {

// Releases the owner's leases in name order, and returns their names. Skips those granted to a role
// whose privileges the user lacks. Errors: 53200 for more than max_gates() leases; lock timeout,
// deadlock or cancel while waiting.
Names release_all(Table &table, std::string_view owner);

} // namespace lease

#endif
