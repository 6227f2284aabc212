// Refuses addresses that libpq would misread.
// Invariant: the message has no part of a password, which those of libpq and the server may have.
#pragma once

#include "leasectl/db/connection.hpp"

namespace leasectl {

// Throws Failure(exit_unavailable).
void check_address(const ConnectionOptions &options);

// Returns the message of a failed connection. It quotes host, user and database, any of which may
// be the rest of a misread address.
std::string without_quoted_passwords(const std::string &message);

} // namespace leasectl
