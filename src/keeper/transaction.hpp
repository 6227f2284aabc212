// Starts the keeper's transactions.
// Invariant: each transaction has its own start time, in now() and in pg_stat_activity.
#ifndef LEASE_KEEPER_TRANSACTION_HPP
#define LEASE_KEEPER_TRANSACTION_HPP

#include "server.hpp"

namespace lease {

// A transaction inherits the statement start time, which nothing else advances in a background
// worker.
inline void start_transaction() {
    SetCurrentStatementStartTimestamp();
    StartTransactionCommand();
}

} // namespace lease

#endif
