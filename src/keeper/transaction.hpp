// Starts the keeper's transactions.
// Invariant: each transaction has its own start time, in now() and in pg_stat_activity.
#ifndef LEASE_KEEPER_TRANSACTION_HPP
#define LEASE_KEEPER_TRANSACTION_HPP

#include "server.hpp"

namespace lease {

// A transaction takes its time from the current statement, and the keeper has no client whose
// statements would advance that time.
inline void start_transaction() {
    SetCurrentStatementStartTimestamp();
    StartTransactionCommand();
}

} // namespace lease

#endif
