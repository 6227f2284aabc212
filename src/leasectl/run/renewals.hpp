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
    enum class News {
        none,
        renewed, // the tenure has a later deadline
        lost,    // the server reports that the tenure has ended
    };

    Renewals(Session &session, Tenure &tenure, bool verbose);

    // A caller's loop calls both in this order. They never wait.
    News listen(); // reads the answer, and reconnects
    void renew_if_due();

    Usec next() const; // time of the next call if no answer comes before
    const Latency &latency() const { return latency_; }
    std::uint64_t succeeded() const { return succeeded_; }
    // The shortest time that was left when a renewal was answered; never: no renewal yet.
    Usec least_left() const { return least_left_; }
    const std::string &trouble() const { return outage_.reason(); } // empty: no failure

private:
    News heed(const Answer &answer);
    void start_over(const std::string &why);

    Session &session_;
    Tenure &tenure_;
    Usec sent_at_ = 0;
    Usec open_at_ = 0;     // time of the next connection attempt if the session is closed
    bool at_once_ = false; // after a failure, renews without waiting for a third of the TTL
    Latency latency_;
    std::uint64_t succeeded_ = 0;
    Usec least_left_ = never;
    Outage outage_;
};

} // namespace leasectl
