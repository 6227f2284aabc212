// Keeps a connection option (PGOPTIONS) from lifting one of the administrator's settings.
//
// Until the library is loaded, its settings are placeholders, which any role can overwrite with a
// connection option. Defining the GUC rejects that option, but does not restore the overwritten
// value. Invariant: a session that has lost such a value acquires and renews nothing.
#ifndef LEASE_SESSION_OPTIONS_HPP
#define LEASE_SESSION_OPTIONS_HPP

#include "server.hpp"

namespace lease {

inline const char *lost_setting = nullptr; // its name, which define_settings() stores

// Call this before relying on a setting. Errors: 42501 if the session has lost one.
inline void require_intact_settings() {
    if (lost_setting != nullptr)
        ereport(ERROR,
                (errcode(ERRCODE_INSUFFICIENT_PRIVILEGE),
                 errmsg("permission denied to set parameter \"%s\"", lost_setting),
                 errhint("Remove the parameter from the options of the connection (PGOPTIONS).")));
}

} // namespace lease

#endif
