// Takes the leases for leasectl run, and starts its run if it has a key.
// Invariant: the last look at the key comes while leasectl holds the lease. So no other machine can
// change its result before the start.
#pragma once

#include "leasectl/run/attempt.hpp"
#include "leasectl/run/requests.hpp"

namespace leasectl {

class Acquisition {
public:
    Acquisition(RunOptions &options, Session &session, Signals &signals, Attempt &attempt);

    // Returns when the command may start. Otherwise throws Failure, whose status is exit_ok for a
    // key that has succeeded. The caller must then call give_back().
    void run();
    void give_back(); // releases the leases if leasectl may hold them

    const Tenure &tenure() const { return tenure_; }

private:
    void check_option(const char *option, const char *sql, const std::string &value);
    void wait_until_due();
    KeyState look();
    bool take_leases();
    Answer ask_for_grant();
    void wait_for_recovery();
    bool start_run();
    bool confirm_tenure();
    void forget_tenure();
    void connect() { requests_.connect(may_be_held_); }
    Failure conflict(const std::string &reason) const;

    const RunOptions &options_;
    bool explains_; // why the command does not run: on a terminal, or with --verbose
    Session &session_;
    Attempt &attempt_;
    Requests requests_;
    Tenure tenure_;
    bool may_be_held_ = false; // also after a grant whose answer was lost
};

} // namespace leasectl
