#include "leasectl/db/requirements.hpp"

#include "leasectl/os/exit_status.hpp"

namespace leasectl {

bool has_supported_version(const Session &session) {
    return session.has("lease_try_each");
}

void require_supported_version(const Session &session) {
    if (!has_supported_version(session))
        throw Failure(exit_unavailable, how_to_get_supported_version);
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
