// Checks the fenced writes of one lease for token ownership, order, lost updates and durability.
#ifndef LEASE_CHAOS_WRITES_HPP
#define LEASE_CHAOS_WRITES_HPP

#include "checker.hpp"
#include "tenures.hpp"

namespace chaos {

void check_writes(const History &history, const Resolutions &resolutions, int lease,
                  std::vector<Violation> &violations);

} // namespace chaos

#endif
