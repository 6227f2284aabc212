// The checker finds the violations in a history. It is a pure function, without a server or clock.
#ifndef LEASE_CHAOS_CHECKER_HPP
#define LEASE_CHAOS_CHECKER_HPP

#include "history.hpp"

#include <map>
#include <string>
#include <vector>

namespace chaos {

enum class Property {
    mutual_exclusion,         // tenures of a lease never overlap
    no_resurrection,          // an expired or released tenure is never live again
    all_or_none,              // an owner holds only what an acquisition returned to it
    no_false_denial,          // a live tenure is never reported as ended
    cooling_respected,        // no owner gets a lease that is cooling
    monotonic_tokens,         // each tenure has a larger token than the previous one
    fence_holds,              // a fenced transaction commits before the next tenure begins
    writer_owns_token,        // a write carries a token granted to its writer
    writes_in_order,          // the tokens of writes never decrease
    no_lost_update,           // a writer has seen all writes of earlier tenures
    writes_exactly_once,      // acknowledged writes appear once, aborted writes never
    denied_try_is_free,       // a denied try leaves no lock and uses no XID
    uncontended_try_succeeds, // a try gets a lease that no other contender uses
    liveness,                 // every lease is granted again after the faults stop
    queue_fairness,           // no try overtakes a waiter
    prompt_wakeup,            // a waiter gets a released lease immediately
    no_unexpected_errors,
};

const char *name_of(Property property);

struct Violation {
    Property property;
    std::string description;
};

std::vector<Violation> check(const History &history);

std::map<Property, int> count_by_property(const std::vector<Violation> &violations);

} // namespace chaos

#endif
