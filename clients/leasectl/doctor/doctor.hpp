// leasectl doctor: finds configuration and usage problems, or tests the server's guarantees.
#pragma once

#include "leasectl/text/options.hpp"

namespace leasectl {

// Returns the exit status.
int doctor(const CommandLine &line);

} // namespace leasectl
