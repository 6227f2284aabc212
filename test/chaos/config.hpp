// The configuration of a run. All random choices derive from its seed.
#ifndef LEASE_CHAOS_CONFIG_HPP
#define LEASE_CHAOS_CONFIG_HPP

#include "timing.hpp"

#include <cstdint>
#include <random>
#include <set>
#include <string>

namespace chaos {

// What clients do during the chaos phase.
enum class Workload {
    mixed,
    grant_vs_fence, // acquire in a slow transaction, or write with a possibly stale token
    renew,          // the holder renews in a tight loop
    long_keep,      // release with a cooling time that outlasts the run
    crash_safe,     // never use a tenure after giving it up, as a recovery period requires
};

struct Config {
    std::uint64_t seed = 1;
    int clients = 8;
    int leases = 5;
    bool fenced = true; // if false, there are no lease_fence calls and no fencing triggers
    Usec baseline = 4 * second;
    Usec chaos = 45 * second;
    Usec healing = 20 * second; // deadline for granting every lease again; 0 skips the check
    Usec min_ttl = 30 * millisecond;
    Usec max_ttl = 400 * millisecond;
    std::set<std::string> nemeses;
    int fault_rate = 1;                  // multiplies the frequency of faults
    int watchers = 0;                    // clients that only watch, reconnecting each time
    Workload workload = Workload::mixed; // for clients other than watchers
    Usec recovery_grace = 0;             // lease.recovery_grace, and the TTL in crash_safe
};

// Configures crashes that lose grants, with tenures that outlast a server restart.
inline void with_recovery_grace(Config &config) {
    config.workload = Workload::crash_safe;
    config.recovery_grace = 3 * second;
    config.nemeses = {"crash after grant", "cancel", "terminate"};
    config.fault_rate = 1;
    config.clients = 5;
    config.leases = 3;
    config.baseline = 0;
    config.chaos = 10 * second;
}

// Each process of a run has its own stream of random numbers.
class Random {
public:
    Random(std::uint64_t seed, std::uint64_t stream) : engine_(seed * 1000003 + stream) {}

    std::int64_t between(std::int64_t low, std::int64_t high) {
        return std::uniform_int_distribution<std::int64_t>(low, high)(engine_);
    }
    bool one_in(int count) { return between(1, count) == 1; }
    template <typename Container> const auto &one_of(const Container &choices) {
        return *(std::begin(choices) + between(0, std::size(choices) - 1));
    }

private:
    std::mt19937_64 engine_;
};

} // namespace chaos

#endif
