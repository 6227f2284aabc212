// Delays a run without --wait that is due in a recovery period, when every machine would skip it.
// Invariant: only one of the delayed machines runs the job, however late the others wake up. With a
// key, its record ensures that. Without one, a run is skipped if anyone else has acquired or
// released the lease since it was due, and the last check for that is made under the lease.
#pragma once

#include "leasectl/run/requests.hpp"

#include <functional>

namespace leasectl {

// Returns when the period ends that the response to an attempt reports, or nothing outside a
// period.
std::optional<Usec> read_recovery_end(const Response &response);
std::string describe_recovery(Usec end);

class Delay {
public:
    using Query = std::function<Response(const Statement &)>; // retries until it succeeds

    Delay(const RunOptions &options, const Session &session, Requests &requests, Query query);

    bool has_begun() const { return due_at_server_.has_value(); }
    // Returns how much later than it was due the run got this grant, or 0 if it was not delayed.
    Usec length(Usec granted_at) const { return has_begun() ? granted_at - due_at_ : 0; }

    // Sleeps without a connection until the next attempt is due, but not beyond `start_by`.
    void sleep(Usec recovery_end, Usec start_by);

    // After the period, a refused run with a key may only have to wait for its turn. If so, this
    // pauses and returns true.
    bool await_turn(const std::string &key);

    // A run without a key calls these before an attempt and after its grant. Both return true if it
    // has to be skipped.
    bool was_used_before_attempt();
    bool was_used_before_grant();

private:
    std::optional<Record> read_usage();
    void expect_attempt(Usec recovery_end);

    const RunOptions &options_;
    const Session &session_;
    Requests &requests_;
    Query query_;
    Usec due_at_ = boot_now();
    Value due_at_server_;  // the same by the server's clock, in seconds since 1970
    long long events_ = 0; // the lease's acquisitions and releases before the last attempt
};

} // namespace leasectl
