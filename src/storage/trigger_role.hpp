// Decides which role runs the triggers on the extension's tables.
// Invariant: while another role may create triggers on a table, no trigger that it could have
// created runs as the table's owner. The catalog does not record who created a trigger, and one
// with a harmless function can still have a harmful WHEN clause or arguments.
#ifndef LEASE_STORAGE_TRIGGER_ROLE_HPP
#define LEASE_STORAGE_TRIGGER_ROLE_HPP

#include "server.hpp"

namespace lease {

// The keeper sets this. Its current user does not reveal that it is a superuser, because the owner
// of the database can choose that user with ALTER DATABASE .. SET.
extern bool is_keeper;

struct StatementRole {
    Oid id;
    int restrictions; // SECURITY_* flags
};

// Returns the role for a statement that needs `privileges` on the table. That is the table's owner,
// or the current user if another role may have created one of its triggers. The caller holds
// RowExclusiveLock, which keeps new triggers out. Errors: 42501 if there is such a trigger, and the
// current user is the keeper, has the owner's privileges, or lacks one of `privileges`.
StatementRole role_for_statement(Relation table, AclMode privileges);

// Warns if the keeper would get that error, which only the server log shows.
void warn_if_keeper_is_refused(Relation table);

} // namespace lease

#endif
