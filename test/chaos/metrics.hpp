// Metrics of a history. Latencies cover only the baseline phase, which has no faults.
#ifndef LEASE_CHAOS_METRICS_HPP
#define LEASE_CHAOS_METRICS_HPP

#include "checker.hpp"
#include "tenures.hpp"

#include <vector>

namespace chaos {

// Includes only tries in autocommit mode.
std::vector<Usec> try_latencies(const History &history);

// Measures from each release to the completion of the lease_acquire that waited for it.
std::vector<Usec> wakeup_latencies(const History &history, const Resolutions &resolutions);

// Counts the tenures that definitely began.
std::int64_t count_grants(const History &history, const Resolutions &resolutions);

// Returns 0 if there are no samples.
Usec percentile(std::vector<Usec> latencies, int percent);

void check_wakeup_latency(const History &history, const Resolutions &resolutions,
                          std::vector<Violation> &violations);

} // namespace chaos

#endif
