// Does the tries of several owners in one call.
// Invariant: the results are those of single tries in this order. No try waits for a gate or a row.
#ifndef LEASE_LEASE_GRANT_BATCH_HPP
#define LEASE_LEASE_GRANT_BATCH_HPP

#include "lease/claim.hpp"

namespace lease {

struct BatchEntry {
    int index = 0; // in the arguments of the call
    Request request = {};
    // 0 if the lease is not available. Nothing if another open transaction uses the lease.
    std::optional<std::int64_t> token = {};
};

struct TryBatch {
    int count;
    BatchEntry *entries;
};

// Grants or extends each lease, and sets its `token`. Errors: those of grant_nowait().
void try_batch_entries(Table &table, const TryBatch &tries);

} // namespace lease

#endif
