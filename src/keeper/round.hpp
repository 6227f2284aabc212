// One round of the keeper. A first transaction scans the attached leases, and lists those to renew,
// release or detach. Further transactions then recheck and update them in batches.
//
// Invariants: a round does not wait for a locked lease or table, but leaves it to a later round. A
// batch that fails is repeated row by row, so that one bad row cannot block the others.
#ifndef LEASE_KEEPER_ROUND_HPP
#define LEASE_KEEPER_ROUND_HPP

#include "core/duration.hpp"

#include "server.hpp"

namespace lease {

struct Round {
    bool has_attached; // leases are attached, or the table could not be read
    Usec next;         // when the next round is due, if leases are attached
};

// Call this outside a transaction. `function` is for open_table(). Errors on a single lease are
// logged and retried later (see retries.hpp), and only those that affect the whole table propagate.
Round do_keeper_round(Oid relation, Oid function);

// Returns true if a lease is attached, or if the table cannot be read now. Runs in the current
// transaction.
bool has_attached_leases(Oid relation, Oid function);

} // namespace lease

#endif
