// The record in lease_runs of a run with --once or --once-per.
// Invariant: the key does not change after the server has first named it.
#pragma once

#include "leasectl/os/signals.hpp"
#include "leasectl/run/ending.hpp"
#include "leasectl/run/renewals.hpp"
#include "leasectl/run/run.hpp"
#include "leasectl/run/tenure.hpp"

namespace leasectl {

struct KeyState {
    bool has_succeeded = false;
    bool is_open = true;          // an attempt may start, now or after the pause
    bool is_missed = false;       // --within has passed without any attempt
    std::optional<Usec> retry_at; // end of the pause of --retry-after; nothing: no pause
    Usec start_by = never;        // end of the time of --within
    std::string reason;           // why no attempt may start now
};

class Attempt {
public:
    Attempt(const RunOptions &options, Session &session);

    bool needs_start() const { return options_.once && !number_; }
    bool has_started() const { return number_.has_value(); }

    // The statements depend on the server, so they need an open session. A look changes nothing.
    // The holder may repeat a start.
    Statement look() const;
    Statement start() const;

    // Both print the server's warnings about the key.
    KeyState read_key_state(const Answer &answer);
    bool read_start(const Answer &answer); // returns false if the key may not run
    std::string describe(const Answer &failure) const;

    void forget_start() { number_.reset(); } // the tenure has ended

    std::vector<std::string> environment() const;
    std::string label() const; // as in messages

    // Records the end of a run that has started, unless the command has done that. Returns exit_ok
    // only if a success is on record, and exit_no for a failure on record. Otherwise reports the
    // error and returns its status. Recording::ask() has the limits of the wait.
    int finish(const Tenure &tenure, Renewals &renewals, const Signals &signals,
               const Ending &ending);

    // Records a failure of a run whose command did not start. Gives up after some seconds.
    void abandon(const Tenure &tenure, const std::string &detail);

private:
    bool records_periods() const;
    std::vector<Value> parameters() const;
    KeyState judge(const Row &row) const;
    void report_no_record(const std::string &detail, const Answer &failure) const;

    const RunOptions &options_;
    Session &session_;
    OnceOptions once_;
    Value number_;
    Value overlap_;           // the warning for a start, from the last look
    bool has_warned_ = false; // of a run that lasts too long
};

} // namespace leasectl
