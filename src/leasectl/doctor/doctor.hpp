// leasectl doctor: finds settings and uses that cause problems with leases, or tries out what the
// server promises.
#pragma once

namespace leasectl {

// Returns the exit status.
int doctor(int argc, char **argv);

} // namespace leasectl
