// Explains why the server refused a lease or a call, and what the user can do about it.
#pragma once

#include "leasectl/db/session.hpp"

#include <string>

namespace leasectl {

// Reports who holds the leases, or when their cooling time ends.
void explain_conflict(Session &session, const std::vector<std::string> &names);

// Returns a message about the recovery period, if one is in force.
std::optional<std::string> find_recovery_period(Session &session);

// Reports the GRANT statements that the role needs to use these functions and views. Commas
// separate their names.
void suggest_grants(Session &session, const std::string &objects);

// What a role needs to read a view.
inline const std::string objects_of_leases = "leases,lease_activity,dist_lock_places";
inline const std::string objects_of_runs = "lease_runs,leases,dist_lock_require";

} // namespace leasectl
