// The leases of a run as their holder sees them, with the times for renewals and signals.
// Invariant: deadline() is never later than the expiry in the database if both clocks run at the
// same rate. It counts from the time when leasectl *sent* the last successful grant or renewal.
#pragma once

#include "leasectl/db/session.hpp"
#include "leasectl/os/guard.hpp"

#include <string>
#include <vector>

namespace leasectl {

struct Tenure {
    std::vector<std::string> names;  // sorted, so that all transactions lock in the same order
    std::vector<std::string> tokens; // decimal, in the order of `names`; empty if unknown
    std::string owner;
    Usec ttl = 0;
    Usec grace = 0; // time between TERM and KILL
    Usec counted_from = 0;
    Usec delay = 0; // how long a recovery period has put off the grant

    Usec deadline() const { return counted_from + ttl; }

    Deadline deadlines() const {
        const Usec kill_at = deadline() - margin(ttl);
        return {kill_at - grace, kill_at};
    }

    Usec renew_at() const { return counted_from + renewal_interval(ttl); }

    // --keep counts from when the job was due, or it would swallow the next run.
    Usec shorten_keep(Usec keep) const {
        return std::max(keep - delay, std::min(keep, min_delayed_keep));
    }

    bool is_multi() const { return names.size() > 1; } // holds several leases (--also)

    const std::string &token_of(const std::string &name) const;

    // Returns the names, quoted for a message.
    std::string label() const;
};

// Returns the parameters with which every attempt begins: the name or names, the owner and the TTL.
std::vector<Value> attempt_parameters(const Tenure &tenure);

} // namespace leasectl
