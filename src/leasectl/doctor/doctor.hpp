// leasectl doctor: finds settings and uses that cause problems with leases, or tries out what the
// server promises.
#pragma once

#include "leasectl/text/options.hpp"

namespace leasectl {

// Returns the exit status.
int doctor(const CommandLine &line);

} // namespace leasectl
