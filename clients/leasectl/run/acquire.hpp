// Acquires the leases for leasectl run, and starts the run if it has a key.
// Invariant: the key is checked for the last time while leasectl holds the lease, so no other
// machine can change the result before the start.
#pragma once

#include "leasectl/run/attempt.hpp"
#include "leasectl/run/delay.hpp"
#include "leasectl/run/place.hpp"
#include "leasectl/run/requests.hpp"

namespace leasectl {

class Acquisition {
public:
    Acquisition(RunOptions &options, Session &session, Signals &signals, Attempt &attempt);

    // Returns when the command may start. Otherwise throws Failure, whose status is exit_ok for a
    // key that has succeeded. The caller must then call release_leases().
    void run();
    void release_leases(); // releases the leases if leasectl may hold them, and gives up its place

    const Tenure &tenure() const { return tenure_; }
    bool was_delayed() const { return delay_.has_begun(); }

private:
    Response query(const Statement &statement, const char *prefix = "");
    void wait_until_due();
    void skip_if_used(bool was_used) const;
    KeyState check_key();
    std::optional<Response> acquire_leases();
    Usec time_to_wait() const;
    void continue_wait(const Response &refusal);
    void handle_doubt(const Response &failure);
    void settle_shared_tenure();
    std::optional<Response> resume_tenure();
    Value tokens_in(const Response &response) const;
    Response request_grant(Usec left);
    Statement call_to_acquire(Usec wait) const;
    Response request_note();
    bool is_taken();
    void handle_refusal(const Response &refusal);
    bool start_run();
    bool request_start();
    bool confirm_tenure();
    void forget_tenure();
    void connect();
    Failure conflict(const std::string &reason) const;

    const RunOptions &options_;
    bool explains_skip_; // reports why the command is skipped: on a terminal, or with --verbose
    Session &session_;
    Attempt &attempt_;
    Requests requests_;
    Delay delay_;
    Tenure tenure_;
    Place place_;
    Value doubt_;                   // the error of a lost attempt that may cause the refusals
    bool may_be_held_ = false;      // also true while an attempt is in doubt
    bool may_have_started_ = false; // the server has recorded a start, or its response was lost
    Usec start_by_ = never;         // when the window of --within closes
};

} // namespace leasectl
