// The extension's GUCs.
#ifndef LEASE_ENTRY_SETTINGS_HPP
#define LEASE_ENTRY_SETTINGS_HPP

#include "core/duration.hpp"

namespace lease {

// Called once, from _PG_init().
void define_settings();

// Returns lease.max_ttl in microseconds, or 0 for no limit. Errors: those of
// require_intact_settings().
Usec max_ttl();

} // namespace lease

#endif
