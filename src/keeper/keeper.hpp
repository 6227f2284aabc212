// The keeper: one background worker per database, which renews attached leases and releases them
// when their sessions end. It alternates between a pass over those leases, called a round (see
// round.hpp), and a sleep of up to two seconds. Three heavyweight locks coordinate it with
// backends:
//
// - The keeper lock is held by the keeper at session level. It excludes a second keeper, and lets
//   backends find the process to wake.
// - The attach lock prevents a race with the keeper's exit. lease_attach() updates the row, takes
//   this lock in shared mode for the rest of its transaction, and starts a keeper unless the keeper
//   lock is held. An idle keeper takes it exclusively, checks once more for attached leases, and
//   only then releases the keeper lock. Either the keeper sees the new lease, or the backend sees
//   that there is no keeper.
// - A session lock shows that an attaching session is still alive (see locks/session_lock.hpp).
//
// A keeper that was started on demand exits once it has found no attached lease for two seconds. It
// is not restarted after a crash, which no session survives. The permanent keepers of
// lease.keeper_databases start with the server and stay.
//
// Invariants: an expired tenure is never renewed. The keeper never waits for a gate, a row lock or
// the lock on dist_lock, and sleeps without a snapshot, gate or row lock.
#ifndef LEASE_KEEPER_KEEPER_HPP
#define LEASE_KEEPER_KEEPER_HPP

#include "server.hpp"

#pragma GCC visibility push(default)
// The worker's entry point. `database` is InvalidOid if KeeperArguments names the database.
extern "C" void lease_keeper_main(Datum database);
#pragma GCC visibility pop

#endif
