// Sends the statements that record the end of a run, and renews the tenure meanwhile.
// Invariant: the record and the renewals take turns on one connection, and no request of the record
// waits for a lock for longer than a sixth of the TTL. So a role needs no second connection.
#pragma once

#include "leasectl/os/signals.hpp"
#include "leasectl/run/ending.hpp"
#include "leasectl/run/renewals.hpp"

namespace leasectl {

class Recording {
public:
    Recording(Session &session, const Tenure &tenure, Renewals &renewals, const Signals &signals,
              const Ending &ending);

    // Repeats a statement until the server has executed it, or has refused it for good. Gives up
    // when the lease ends, five seconds after a signal, and after an hour. For a failed command, it
    // also gives up after five seconds of an outage. Returns the last answer.
    // `first` is canceled if it waits. Later requests use `again`, which should limit its own wait.
    Answer ask(const Statement &first, const Statement &again);

private:
    std::optional<Answer> listen();
    void take_turns(const Statement &statement);
    void heed_failure(const Answer &answer);
    void heed_signals();
    Usec until() const;
    Usec next() const;

    Session &session_;
    const Tenure &tenure_;
    Renewals &renewals_;
    const Signals &signals_;
    Poller poller_;
    const Usec first_wait_; // until the first request is canceled
    Usec give_up_at_;
    Usec outage_limit_;      // never for a success
    int failures_ = 0;       // of the current statement
    Usec ask_at_ = 0;        // earliest time of the next request
    Usec cancel_at_ = never; // for the request that is under way

    enum class Turn {
        record,  // a due request goes before a due renewal
        asked,   // the next answer is that to the request
        renewal, // a due renewal goes first
    };
    Turn turn_ = Turn::record;
};

} // namespace leasectl
