// Starts and replaces the background worker of the keeper.
// Invariant: one session at a time starts a worker, and other sessions wait for it. So a database
// never uses more worker slots than it needs.
#ifndef LEASE_KEEPER_WORKER_HPP
#define LEASE_KEEPER_WORKER_HPP

#include "server.hpp"

namespace lease {

// The arguments of a keeper, in bgw_extra of the worker.
struct KeeperArguments {
    Oid function; // a function of the extension, or InvalidOid if the keeper must find one
    char database[NAMEDATALEN]; // the name, or empty if bgw_main_arg has the OID
    bool is_replacement;        // replaces another keeper, so it ignores ALLOW_CONNECTIONS
};

// Makes sure that a keeper runs for this table at least until the current transaction ends.
// `function` is a function of the extension, by which the keeper finds the table. Locks: the attach
// tag, until the transaction ends. Errors: 53400 if no background worker can be started; 55P03,
// 57014 while it waits for another session that starts one.
void ensure_keeper(Oid table, Oid function);

// Starts another keeper to replace the calling one. Returns false if no worker slot is free. The
// caller must then stay unless must_exit() returns true.
bool start_replacement(Oid function);
bool must_exit();

// Connects the calling worker to its database. Ends the process without a message if the database
// was dropped.
void connect_worker(Oid database, const KeeperArguments &arguments);

// Registers the keepers of lease.keeper_databases. Called when the library is preloaded.
void register_permanent_keepers(const char *databases);

} // namespace lease

#endif
