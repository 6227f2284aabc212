// The record in lease_runs of a run with --once or --once-per.
// Invariant: the key does not change after the server has first returned it.
#pragma once

#include "leasectl/os/signals.hpp"
#include "leasectl/run/outcome.hpp"
#include "leasectl/run/renewals.hpp"
#include "leasectl/run/run.hpp"
#include "leasectl/run/tenure.hpp"

namespace leasectl {

struct KeyState {
    bool has_succeeded = false;
    bool is_open = true;          // an attempt may start, now or at retry_at
    bool needs_attention = false; // the reason is printed even without a terminal
    std::optional<Usec> retry_at; // when the delay of --retry-after ends, if there is one
    Usec start_by = never;        // when the window of --within closes
    std::string reason;           // why no attempt may start now
};

class Attempt {
public:
    Attempt(const RunOptions &options, Session &session);

    bool needs_start() const { return options_.once && !number_; }
    bool has_started() const { return number_.has_value(); }
    const std::string &checked_key() const { return *once_.key; }

    // A check changes nothing, and the holder can safely retry a start.
    Statement check() const;
    Statement start() const;

    // Both print the server's warnings about the key.
    KeyState read_key_state(const Response &response);
    bool read_start(const Response &response); // returns false if the key may not run
    std::string describe(const Response &failure) const;

    void forget_start() { number_.reset(); } // the tenure has ended
    void report_unused_start() const; // the command will not run, but a start may be on record

    std::vector<std::string> environment() const;
    std::string label() const; // names the attempt in messages

    // Records the end of a run that has started, unless the command has done that. Returns exit_ok
    // only if a success is on record, and exit_no for a failure on record. Otherwise reports the
    // error and returns its status. Recording::exec() explains how long this can take.
    int finish(const Tenure &tenure, Renewals &renewals, const Signals &signals,
               const Outcome &outcome);

    // Records a failure of a run whose command did not start. Gives up as a release does.
    void abandon(const Tenure &tenure, const std::string &detail);

private:
    std::vector<Value> parameters() const;
    KeyState state_of(const Record &row) const;
    void report_no_record(const std::string &detail, const Response &failure) const;

    const RunOptions &options_;
    Session &session_;
    OnceOptions once_;
    Value number_;
    Value overlap_; // from the last check; printed when the run starts
    Value warning_; // the last one that was printed
};

} // namespace leasectl
