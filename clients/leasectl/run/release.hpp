// Releases the leases of a run.
#pragma once

#include "leasectl/db/session.hpp"
#include "leasectl/run/tenure.hpp"

#include <optional>

namespace leasectl {

// Ends the tenure, and gives up at `until`, or one repeat timeout later if the connection hangs.
// Returns true if leasectl still held all leases, false if not, and nothing if that is unknown. The
// server sends a warning that explains how a lease was lost.
std::optional<bool> release(Session &session, const Tenure &tenure, std::optional<Usec> keep,
                            Usec until);

} // namespace leasectl
