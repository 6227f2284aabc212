// Reports the number and latency of renewals at the end of leasectl run.
#pragma once

#include "leasectl/run/renewals.hpp"

namespace leasectl {

// Without `verbose`, reports the statistics only if they suggest that the TTL is too short.
void report_renewals(const Renewals &renewals, const Tenure &tenure, bool lost, bool verbose);

} // namespace leasectl
