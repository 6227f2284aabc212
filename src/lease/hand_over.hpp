// Finds the next owner for a hand-over, and writes its tenure. release.cpp takes the locks.
// Invariant: one row version ends the old tenure and begins the new one.
#ifndef LEASE_LEASE_HAND_OVER_HPP
#define LEASE_LEASE_HAND_OVER_HPP

#include "lease/claim.hpp"

namespace lease {

// Returns why no owner can accept the held lease, as the detail of a message, or null. Without a
// successor, the lease is for the first session in the queue.
const char *hand_over_refusal(const LeaseTuple &lease, std::optional<std::string_view> successor,
                              Usec now);

// Begins the next tenure in a row that is ready for the change. The caller holds the gate. Returns
// false if the queue has changed, or another transaction has changed the row first.
bool write_hand_over(LeaseTuple &lease, std::optional<std::string_view> successor, Usec now);

} // namespace lease

#endif
