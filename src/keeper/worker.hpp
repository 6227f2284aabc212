// Registers the keeper as a background worker, and connects it to its database.
// Invariant: only one backend at a time starts a keeper, while the others wait for it, so that
// concurrent attaches do not use up worker slots.
#ifndef LEASE_KEEPER_WORKER_HPP
#define LEASE_KEEPER_WORKER_HPP

#include "server.hpp"

namespace lease {

// Passed in bgw_extra.
struct KeeperArguments {
    Oid function;               // for open_table(), or InvalidOid if the keeper must look one up
    char database[NAMEDATALEN]; // the name, or empty if bgw_main_arg has the OID
    bool is_replacement;        // if set, the keeper ignores ALLOW_CONNECTIONS
};

// Starts a keeper unless one is running, and holds the attach lock so that it stays until this
// transaction ends. Errors: 53400 if no background worker can be started; lock timeout or cancel
// while another backend is starting one.
void ensure_keeper(Oid table, Oid function);

// Registers a keeper to replace the calling one. Returns false if no worker slot is free. The
// caller must then keep running, unless must_exit() reports a shutdown or DROP DATABASE.
bool start_replacement(Oid function);
bool must_exit();

// Connects to the database. A keeper that was started on demand exits silently if it was dropped.
void connect_worker(Oid database, const KeeperArguments &arguments);

// Registers the keepers of lease.keeper_databases. Called when the library is preloaded.
void register_permanent_keepers(const char *databases);

} // namespace lease

#endif
