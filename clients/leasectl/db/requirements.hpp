// Refuses a database or a role with which a command would fail halfway. The checks use what the
// session has learned while connecting, so they send no request.
#pragma once

#include "leasectl/db/session.hpp"

#include <string>
#include <vector>

namespace leasectl {

inline constexpr const char *how_to_get_supported_version =
    "the database needs lease 1.3 or later: run ALTER EXTENSION lease UPDATE, or the current "
    "lease-hosted-plain.sql";

bool has_supported_version(const Session &session);

// Both throw Failure.
void require_supported_version(const Session &session);
void require_privileges(const Session &session, const std::vector<std::string> &objects);

} // namespace leasectl
