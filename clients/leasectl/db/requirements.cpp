#include "leasectl/db/requirements.hpp"

#include "leasectl/os/exit_status.hpp"

namespace leasectl {

void require_supported_version(const Session &session) {
    if (!session.has("lease_try_each"))
        throw Failure(exit_unavailable,
                      "the database needs lease 1.3 or later: run ALTER EXTENSION "
                      "lease UPDATE, or the current lease-hosted-plain.sql");
}

void require_privileges(const Session &session, const std::vector<std::string> &objects) {
    std::string denied;
    for (const std::string &object : objects)
        if (session.is_denied(object))
            denied += (denied.empty() ? "" : ", ") + object;
    if (!denied.empty())
        throw Failure(exit_no_permission, "the role lacks privileges on " + denied);
}

} // namespace leasectl
