// Chooses the role that runs our SQL statements, and with them any triggers on our tables. That is
// normally the table's owner, usually a superuser, whose privileges a role with the TRIGGER
// privilege must not gain.
//
// Invariant: while another role may create triggers on a table, no trigger that it could have
// created runs as the table's owner. We cannot be more selective: the catalog does not record who
// created a trigger, and one with a harmless function can have a harmful WHEN clause or arguments.
//
// This does not cover a role's foreign keys to our tables, or its triggers on other tables that an
// administrator's trigger writes. Both can run that role's code as the owner, so SECURITY.md
// forbids the grants that they need, and our error hint names them.
#ifndef LEASE_STORAGE_TRIGGER_ROLE_HPP
#define LEASE_STORAGE_TRIGGER_ROLE_HPP

#include "server.hpp"

namespace lease {

// True in the keeper, which is a superuser even if GetUserId() says otherwise: the database's owner
// can choose its current user with ALTER DATABASE .. SET role.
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

// Warns the client if the keeper would get that error, which would appear only in the server log.
void warn_if_keeper_is_refused(Relation table);

} // namespace lease

#endif
