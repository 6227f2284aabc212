// Deletes the rows of unused leases.
// Invariant: a row is deleted only while the lease is available and its row is locked by the purge.
#ifndef LEASE_LEASE_PURGE_HPP
#define LEASE_LEASE_PURGE_HPP

#include "core/duration.hpp"
#include "lease/names.hpp"
#include "storage/table.hpp"

namespace lease {

// Deletes the rows of leases that have been available for at least `idle`. Skips rows that another
// session uses. Returns the number of deleted rows. Errors: those of triggers and foreign keys.
std::int64_t purge_leases(Table &table, Usec idle);

// The same for some hundred rows from the page `next` on. Moves `next` to the first page that is
// left, or to InvalidBlockNumber at the end of the table.
std::int64_t purge_batch(Table &table, Usec idle, BlockNumber &next);

// The same for the rows of these names. Reads no other row.
std::int64_t purge_named(Table &table, Usec idle, const Names &names);

} // namespace lease

#endif
