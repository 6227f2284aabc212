// Releases all leases of an owner.
// Invariant: a lease is released only if lease_release() would allow it.
#ifndef LEASE_LEASE_RELEASE_ALL_HPP
#define LEASE_LEASE_RELEASE_ALL_HPP

#include "lease/names.hpp"
#include "storage/table.hpp"

namespace lease {

// Releases the leases that the owner holds, in the order of their names, and returns these names.
// Leaves out leases that were granted to a role whose privileges the caller does not have. Errors:
// 53200 for more than max_gates() leases; 55P03, 40P01, 57014 while it waits.
Names release_all(Table &table, std::string_view owner);

} // namespace lease

#endif
