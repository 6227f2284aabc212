// A run records a history over three phases: a baseline without faults, chaos while the nemeses
// inject faults, and healing, in which every lease must be granted again.
#ifndef LEASE_CHAOS_RUN_HPP
#define LEASE_CHAOS_RUN_HPP

#include "config.hpp"
#include "history.hpp"

#include <map>
#include <string>

namespace chaos {

struct Run {
    History history;
    std::map<std::string, int> faults; // how often each fault was injected
    std::int64_t takeovers = 0;        // takeovers of expired leases, from the server log
    Usec longest_grant_gap = 0;        // the longest time without a grant of any lease
    Usec duration = 0;
};

// Throws std::runtime_error if the server is unreachable.
Run run(const Config &config);

} // namespace chaos

#endif
