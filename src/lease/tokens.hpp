// Draws fencing tokens.
// Invariant: a new token of a lease is larger than all earlier tokens of the lease, also after its
// row was deleted.
#ifndef LEASE_LEASE_TOKENS_HPP
#define LEASE_LEASE_TOKENS_HPP

#include "core/tenure.hpp"
#include "storage/table.hpp"

namespace lease {

// Draws the next token of a lease. `row` is null if the lease has no row. The caller holds the gate
// of the lease, and has checked has_next_token().
std::int64_t generate_token(const Table &table, const Row *row);

// Advances the sequence to the clock, as CREATE EXTENSION does. So tokens that the server has
// forgotten are not issued again. The caller holds the lock of the sequence.
void advance_tokens(const Table &table);

// Returns false if the token in the row was set manually and leaves too few tokens above it. The
// lease then gets no new tenure, and its row must stay.
bool has_next_token(const Row &row);

} // namespace lease

#endif
