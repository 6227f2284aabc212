// The record in lease_runs of a run with --once or --once-per. Without these options, nothing is
// due. Invariant: the key does not change after the server has first named it.
#pragma once

#include "leasectl/os/signals.hpp"
#include "leasectl/run/run.hpp"
#include "leasectl/run/tenure.hpp"

namespace leasectl {

class Attempt {
public:
    Attempt(const RunOptions &options, Session &session);

    bool needs_start() const { return options_.once && !number_; }
    bool has_started() const { return number_.has_value(); }
    bool key_has_succeeded() const { return key_has_succeeded_; } // in another run

    // Asks for the key, and whether it may run. Changes nothing.
    void send_look(Usec answer_by);
    // Starts the run. The holder may repeat the request.
    void send_start(Usec answer_by);

    // Both return false if the key may not run.
    bool heed_look(const Answer &answer);
    bool heed_start(const Answer &answer);
    std::string why_not() const;

    void forget_start() { number_.reset(); } // the tenure has ended

    std::vector<std::string> environment() const;
    std::string label() const; // as in messages

    // Records the end of a run that has started. Returns exit_ok, or reports the failure and
    // returns its status. It tries to record a success until the lease expires, or a signal ends
    // the wait.
    int finish(const Tenure &tenure, bool succeeded, const std::string &detail,
               const Signals &signals);

private:
    const RunOptions &options_;
    Session &session_;
    OnceOptions once_;
    Value number_;
    bool key_has_succeeded_ = false;
};

} // namespace leasectl
