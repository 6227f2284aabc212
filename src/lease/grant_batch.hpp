// Implements lease_try_each(), the batch form of lease_try() with one owner and TTL per name.
// Invariant: the results match those of separate calls in the same order, except that no entry
// waits for a gate or a row lock, or evicts a silent fence.
#ifndef LEASE_LEASE_GRANT_BATCH_HPP
#define LEASE_LEASE_GRANT_BATCH_HPP

#include "lease/claim.hpp"

namespace lease {

struct BatchEntry {
    int index = 0; // in the argument arrays
    Request request = {};
    // The result: 0 if the lease is unavailable, and nullopt if another transaction has locked it
    // or its new row could not be inserted.
    std::optional<std::int64_t> token = {};
};

struct TryBatch {
    int count;
    BatchEntry *entries;
};

// Sets each entry's `token`. Errors: those of grant_nowait().
void try_batch_entries(Table &table, const TryBatch &tries);

} // namespace lease

#endif
