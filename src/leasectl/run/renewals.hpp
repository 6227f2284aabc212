// Renews a tenure, and reconnects if the connection is lost.
#pragma once

#include "leasectl/db/outage.hpp"
#include "leasectl/db/session.hpp"
#include "leasectl/run/latency.hpp"
#include "leasectl/run/tenure.hpp"

namespace leasectl {

Statement renewal_of(const Tenure &tenure);

class Renewals {
public:
    enum class Result {
        none,
        renewed, // the tenure has a later deadline
        lost,    // the server reports that the tenure has ended
    };

    Renewals(Session &session, Tenure &tenure, bool verbose);

    // The caller's event loop calls both, in this order. They never block.
    Result receive(); // reads the response, and reconnects
    void renew_if_due();

    Usec next() const; // when to call them again if no response arrives
    const Latency &latency() const { return latency_; }
    std::uint64_t succeeded() const { return succeeded_; }
    // The least time that was left when a renewal succeeded, or `never` before the first one.
    Usec min_remaining() const { return min_remaining_; }
    const std::string &error() const { return outage_.reason(); } // empty: no failure
    // Returns true if an attempt has got no response since the last successful renewal.
    bool has_timed_out() const { return has_timed_out_; }

private:
    Result handle(const Response &response);
    void reconnect(const std::string &why);

    Session &session_;
    Tenure &tenure_;
    Usec sent_at_ = 0;
    Usec open_at_ = 0;       // time of the next connection attempt if the session is closed
    bool renew_now_ = false; // after a failure, renews without waiting for a third of the TTL
    bool has_timed_out_ = false;
    Latency latency_;
    std::uint64_t succeeded_ = 0;
    Usec min_remaining_ = never;
    Outage outage_;
};

} // namespace leasectl
