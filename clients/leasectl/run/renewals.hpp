// Renews a tenure, and reconnects if the connection is lost.
// A slow server looks like a dead connection, and a long TTL has to survive both. A renewal that is
// overdue is therefore abandoned only when a replacement connection has responded, or at the latest
// after slow_response_timeout(). With a TTL of up to 30 s, that comes no later than it is overdue.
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

    Renewals(Session &session, Tenure &tenure, const ConnectionOptions &options);

    // The caller's event loop calls both, in this order. They never block.
    Result receive(); // reads the response, and reconnects
    void renew_if_due();

    void stop() { replacement_.close(); } // the caller needs no more renewals

    Usec next() const; // when to call them again if no response arrives
    pollfd poll_fd() const { return replacement_.poll_fd(); } // in addition to the session's
    // How long the server took for the last successful renewal. Later requests get that much more
    // time, also because a slow server is usually still busy with a renewal when the command ends.
    Usec response_time() const { return response_time_; }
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
    void replace_if_overdue();

    Session &session_;
    Session replacement_;
    Tenure &tenure_;
    Usec sent_at_ = 0;
    Usec response_time_ = 0;
    Usec last_wait_ = 0;      // for the last renewal that has succeeded or timed out
    Usec replace_at_ = never; // when to open the replacement, if a renewal is in flight
    Usec open_at_ = 0;        // time of the next connection attempt if the session is closed
    bool renew_now_ = false;  // after a failure, renews without waiting for the interval
    bool has_timed_out_ = false;
    Latency latency_;
    std::uint64_t succeeded_ = 0;
    Usec min_remaining_ = never;
    Outage outage_;
};

} // namespace leasectl
