// Generates fencing tokens from one sequence that all leases share.
// Invariant: a lease's new token is larger than all its earlier ones, even if its row was deleted.
#ifndef LEASE_LEASE_TOKENS_HPP
#define LEASE_LEASE_TOKENS_HPP

#include "core/tenure.hpp"
#include "storage/table.hpp"

namespace lease {

// Returns a token of at least `minimum`, and all later tokens are larger. The caller has checked
// has_next_token() and, for a grant, holds the gate.
std::int64_t generate_token(const Table &table, std::int64_t minimum);

// Skips the tokens that the server may have lost, by advancing the sequence to the Unix time in
// microseconds, where CREATE EXTENSION also starts it. After a recovery, it also advances a
// sequence that is ahead of the clock. The caller holds the sequence_tag() lock.
void advance_tokens(const Table &table, bool after_recovery);

// Returns false if a manually set token is too close to the bigint maximum. Such a lease can be
// neither granted nor purged.
bool has_next_token(const Row &row);

} // namespace lease

#endif
