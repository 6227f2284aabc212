// Deletes the rows of unused leases. A purge takes row locks, but no gates.
// Invariant: a purge locks and deletes exactly the row version in which it saw an available lease.
#ifndef LEASE_LEASE_PURGE_HPP
#define LEASE_LEASE_PURGE_HPP

#include "core/duration.hpp"
#include "lease/names.hpp"
#include "storage/table.hpp"

namespace lease {

// Deletes leases that have been available for at least `idle`, skipping locked rows and fenced
// leases, and returns their number. Errors: those of triggers and foreign keys.
std::int64_t purge_leases(Table &table, Usec idle);

// Purges a few hundred rows, starting at block `next`. Advances `next`, to InvalidBlockNumber at
// the end of the table.
std::int64_t purge_batch(Table &table, Usec idle, BlockNumber &next);

// Purges only these leases, without scanning the table.
std::int64_t purge_named(Table &table, Usec idle, const Names &names);

} // namespace lease

#endif
