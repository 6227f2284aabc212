// Sends the statements that record the end of a run, and renews the tenure meanwhile.
// Invariant: the record and the renewals take turns on one connection, and the record never waits
// for a lock for longer than a sixth of the TTL, so a role needs only one connection.
#pragma once

#include "leasectl/os/signals.hpp"
#include "leasectl/run/outcome.hpp"
#include "leasectl/run/renewals.hpp"

namespace leasectl {

class Recording {
public:
    Recording(Session &session, const Tenure &tenure, Renewals &renewals, const Signals &signals,
              const Outcome &outcome);

    // Retries a statement until it succeeds or fails permanently, and returns the last response.
    // Gives up when the lease expires, after the record timeout, or one release timeout after a
    // signal. For a failed command, an outage is also limited to the release timeout. `first` is
    // canceled if it blocks. Retries use `again`, which should set its own lock timeout.
    // If the time is up while a response is outstanding, a new connection gets the repeat timeout.
    Response exec(const Statement &first, const Statement &again);

private:
    std::optional<Response> receive();
    void take_turns(const Statement &statement);
    void handle_failure(const Response &response);
    bool replace_connection();
    void handle_signals();
    Usec until() const;
    Usec next() const;

    Session &session_;
    const Tenure &tenure_;
    Renewals &renewals_;
    const Signals &signals_;
    Poller poller_;
    const Usec first_timeout_; // the first request is canceled after this time
    Usec give_up_at_;
    Usec outage_deadline_;   // `never` if the command has succeeded
    Usec repeat_until_ = 0;  // 0 until replace_connection() has extended the time
    int failures_ = 0;       // how often the current statement has failed
    Usec retry_at_ = 0;      // earliest time of the next request
    Usec cancel_at_ = never; // when to cancel the request in flight

    enum class Turn {
        record,    // a due request goes before a due renewal
        in_flight, // the next response belongs to the record
        renewal,   // a due renewal goes first
    };
    Turn turn_ = Turn::record;
};

} // namespace leasectl
