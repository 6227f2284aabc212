#include "metrics.hpp"

#include "text.hpp"

#include <algorithm>
#include <map>
#include <set>
#include <utility>

namespace chaos {

namespace {

// A waiter that misses its wakeup polls after a second, so lost wakeups would raise the median to
// about half a second.
constexpr Usec max_median_wakeup = 150 * millisecond;
constexpr std::size_t min_samples = 10;

} // namespace

std::vector<Usec> try_latencies(const History &history) {
    std::vector<Usec> latencies;
    for (const Operation &operation : history.operations)
        if (operation.kind == Kind::try_acquire && operation.transaction == 0 &&
            operation.completed != never && history.baseline.contains(operation.invoked) &&
            history.baseline.contains(operation.completed))
            latencies.push_back(operation.completed - operation.invoked);
    return latencies;
}

std::vector<Usec> wakeup_latencies(const History &history, const Resolutions &resolutions) {
    std::vector<const Operation *> releases;
    std::map<int, std::map<Token, const Operation *>> acquires; // by lease
    for (const Operation &operation : history.operations) {
        const bool is_release = operation.kind == Kind::release && operation.duration < 0;
        const bool is_acquire = operation.kind == Kind::acquire && operation.transaction == 0;
        if (observed_live(operation) && resolutions.of(operation).effect == Effect::definite &&
            history.baseline.contains(operation.invoked) && (is_release || is_acquire)) {
            if (is_release)
                releases.push_back(&operation);
            else
                acquires[operation.lease].emplace(operation.token, &operation);
        }
    }
    std::vector<Usec> latencies;
    for (const Operation *release : releases) {
        const auto &of_lease = acquires[release->lease];
        const auto next = of_lease.upper_bound(release->token);
        // Skip long gaps, in which another owner may have held the lease.
        if (next != of_lease.end() && next->second->invoked < release->invoked &&
            next->second->completed - resolutions.of(*release).committed_by < second * 3 / 2)
            latencies.push_back(
                std::max<Usec>(0, next->second->completed - resolutions.of(*release).committed_by));
    }
    return latencies;
}

std::int64_t count_grants(const History &history, const Resolutions &resolutions) {
    std::set<std::pair<int, Token>> tenures;
    for (const Operation &operation : history.operations)
        if (is_acquisition(operation.kind) && observed_live(operation) &&
            resolutions.of(operation).effect == Effect::definite)
            tenures.emplace(operation.lease, operation.token);
    return static_cast<std::int64_t>(tenures.size());
}

Usec percentile(std::vector<Usec> latencies, int percent) {
    if (latencies.empty())
        return 0;
    std::sort(latencies.begin(), latencies.end());
    return latencies[(latencies.size() - 1) * percent / 100];
}

void check_wakeup_latency(const History &history, const Resolutions &resolutions,
                          std::vector<Violation> &violations) {
    const std::vector<Usec> latencies = wakeup_latencies(history, resolutions);
    const Usec median = percentile(latencies, 50);
    if (latencies.size() >= min_samples && median > max_median_wakeup)
        violations.push_back(
            {Property::prompt_wakeup,
             text("the median latency of ", latencies.size(), " wakeups is ", median, " us")});
}

} // namespace chaos
