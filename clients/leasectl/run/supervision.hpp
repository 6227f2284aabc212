// Runs the command under leases that leasectl holds, and releases them at its end.
#pragma once

#include "leasectl/run/attempt.hpp"

namespace leasectl {

// Returns the exit status.
int supervise(const RunOptions &options, Session &session, Signals &signals, const Tenure &tenure,
              Attempt &attempt);

} // namespace leasectl
