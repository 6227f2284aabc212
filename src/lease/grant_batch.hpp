// Does the tries of several owners in one call.
// Invariant: the results are those of single tries in this order. No try waits for a gate or a row.
#ifndef LEASE_LEASE_GRANT_BATCH_HPP
#define LEASE_LEASE_GRANT_BATCH_HPP

#include "lease/claim.hpp"

namespace lease {

struct Try {
    int place = 0; // in the arguments of the call
    Request request = {};
    // 0 if the lease is not available. Nothing if another open transaction uses the lease.
    std::optional<std::int64_t> token = {};
};

struct Tries {
    int count;
    Try *entries;
};

// Grants or extends each lease, and sets its `token`. Errors: those of attempt_grant().
void try_each(Table &table, const Tries &tries);

} // namespace lease

#endif
