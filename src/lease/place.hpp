// Keeps the places of waiters that poll, and so have no backend in the queue, and merges them with
// the backends that do. doc/internals/waiting.md has the protocol.
//
// A place belongs to a lease, an owner and the current role. The lock manager orders the waiting
// backends, so only the head of the queue has to be compared with the first live place.
//
// Invariant: places only decide the order. They ignore transactions, and a wrong or missing place
// never gives a lease two holders.
#ifndef LEASE_LEASE_PLACE_HPP
#define LEASE_LEASE_PLACE_HPP

#include "lease/attempt.hpp"
#include "lease/place_table.hpp"

namespace lease {

// Step 2 of a grant. If a waiter is ahead of this owner, returns when to look again, or 0 to wait
// for a wake-up. A caller outside the queue is behind all waiters, unless it has a place.
std::optional<Usec> yield_to_waiters(const LOCKTAG &gate, std::string_view owner,
                                     QueuePosition position);

// Creates or refreshes the owner's place, and returns its position among all waiters, from 1. If
// there is no memory for the place, that is the last position. `ttl` is as in Place.
int keep_place(std::string_view name, std::string_view owner, Usec ttl);

// Removes the owner's place, if it has one, and wakes the queue's head at commit.
void leave_place(const LOCKTAG &gate, std::string_view owner);

// Like leave_place(), but keeps a place whose offer is not `settled_offer`. Returns the place's
// offer, or nullopt if there is no place.
std::optional<std::int64_t> leave_settled_place(const LOCKTAG &gate, std::string_view owner,
                                                std::int64_t settled_offer);

// Call this before waiting for the queue lock. If the owner has a place, the backend takes over its
// time of arrival, and removes it. A place whose offer is not `settled_offer` stays, so that its
// hand-over can still be accepted. Returns that offer, or else `settled_offer`.
std::int64_t note_arrival(const LOCKTAG &gate, std::string_view owner, std::int64_t settled_offer);

// Returns a copy of the first live place, unless a backend is ahead of it.
std::optional<Place> leading_place(const LOCKTAG &gate);

// Returns a copy of this owner's place, even if it has lapsed.
std::optional<Place> place_of(const LOCKTAG &gate, std::string_view owner, Oid role);

// Stores the token of a hand-over in that place. Returns false if its waiter has given up. The
// caller holds the gate exclusively.
bool make_offer(const Place &place, std::int64_t token);

// Returns true if the row's tenure was handed over to this owner's place, and nobody has accepted
// it. Accepting changes the row, so only one of several processes with this owner can do that.
bool is_offered(const LeaseTuple &lease, std::string_view owner);

} // namespace lease

#endif
