// Resolves the role names in dist_lock.granted_to. Rows store names because OIDs would not survive
// a dump. ALTER ROLE .. RENAME does not update them, so each backend remembers the names that it
// has seen, and a renewal writes the new name.
#ifndef LEASE_SESSION_ROLE_HPP
#define LEASE_SESSION_ROLE_HPP

#include <string_view>

#include "server.hpp"

namespace lease {

// Called once, from _PG_init().
void register_role_callback();

// Returns the name of the current user, in the current memory context. Errors: 42704 if the role
// was dropped.
std::string_view current_role();

// Returns the role with this name or, failing that, a renamed role that this backend knew by it.
// Returns InvalidOid if that role was dropped, or if this backend never saw it.
Oid role_named(std::string_view name);

// Returns the role's name after any rename, or `role` itself if the role is unknown. A new name is
// allocated in CurrentMemoryContext.
std::string_view latest_role_name(std::string_view role);

// Returns true if the current user has the role's privileges. Only superusers pass for a dropped
// role.
bool has_privileges_of(std::string_view role);

} // namespace lease

#endif
