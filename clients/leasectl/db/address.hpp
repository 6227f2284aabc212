// Rejects connection strings that libpq would misread.
// Invariant: the message contains no part of a password, unlike those of libpq and the server.
#pragma once

#include "leasectl/db/connection.hpp"

namespace leasectl {

// Throws Failure(exit_unavailable).
void check_address(const ConnectionOptions &options);

// Removes passwords from the message of a failed connection. The message quotes the host, user and
// database, any of which may be a fragment of a misread connection string.
std::string without_quoted_passwords(const std::string &message);

} // namespace leasectl
