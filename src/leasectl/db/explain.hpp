// Explains why the server refused a lease or a call, and what the user can do about it.
#pragma once

#include "leasectl/db/session.hpp"

#include <string>

namespace leasectl {

// Reports who holds the leases, or when their cooling time ends.
void explain_conflict(Session &session, const std::vector<std::string> &names);

// The time after a recovery in which the server grants no leases.
struct RecoveryPeriod {
    Usec left;
    std::string message;
};
std::optional<RecoveryPeriod> find_recovery_period(Session &session);

// Reports the GRANT statements that the role needs to call these lease functions.
// `functions` is an array literal of SQL.
void suggest_grants(Session &session, const std::string &functions);

} // namespace leasectl
