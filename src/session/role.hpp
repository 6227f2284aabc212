// Finds roles by name. The rows have names, because OIDs would not survive a dump.
#ifndef LEASE_SESSION_ROLE_HPP
#define LEASE_SESSION_ROLE_HPP

#include <string_view>

#include "server.hpp"

namespace lease {

// Registers the callback that notices changes of roles. Called once, when the library is loaded.
void register_role_callback();

// Returns the name of the current user, in the current memory context. Errors: 42704 if the role
// was dropped.
std::string_view current_role();

// Returns the role with this name. If there is none, returns the role that had the name when this
// process last saw it, before ALTER ROLE .. RENAME. Returns InvalidOid if that role was dropped, or
// if this process never saw it.
Oid role_named(std::string_view name);

// Returns the present name of a role that a row names, or the same name if the role is unknown. A
// new name is in the current memory context.
std::string_view latest_role_name(std::string_view role);

// Returns true if the current user has the privileges of the role. For a dropped role, returns true
// for superusers.
bool has_privileges_of(std::string_view role);

} // namespace lease

#endif
