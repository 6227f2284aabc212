// Takes the leases for leasectl run.
#pragma once

#include "leasectl/db/outage.hpp"
#include "leasectl/db/pooler_check.hpp"
#include "leasectl/db/session.hpp"
#include "leasectl/os/signals.hpp"
#include "leasectl/run/attempt.hpp"
#include "leasectl/run/run.hpp"
#include "leasectl/run/tenure.hpp"

namespace leasectl {

class Acquisition {
public:
    Acquisition(RunOptions &options, Session &session, Signals &signals, Attempt &attempt);

    // Returns exit_ok if leasectl holds the leases, else the exit status. If may_be_held() is true
    // then, the caller must release them.
    int run();

    const Tenure &tenure() const { return tenure_; }
    bool may_be_held() const { return may_be_held_; }

private:
    enum class Asked { nothing, check, look, grant, note, confirmation, start };

    // A statement by which the server checks an option, and changes nothing.
    struct Check {
        const char *option;
        const char *query;
        std::string value;
    };

    void advance();
    void reconnect(Usec now);
    void ask(Usec now);
    void ask_for_grant(Usec now);
    void set_note(Usec now);
    void heed(const Answer &answer);
    void heed_grant(const Answer &answer);
    void heed_conflict();
    void heed_look(const Answer &answer);
    void heed_expiry();
    void skip();
    void proceed();
    std::string describe(const Answer &failure) const;
    void note_loss(Usec now);
    void heed_failure(const Answer &answer);
    void heed_signals();
    void lose_place();
    bool supply_password();
    void count_from_request();
    void end(int status, const std::string &message);
    Usec next() const;

    RunOptions &options_;
    bool explains_conflicts_; // on a terminal, or with --verbose
    Session &session_;
    Signals &signals_;
    Attempt &attempt_;
    bool look_is_due_;         // at the key of the attempt
    bool was_refused_ = false; // the lease was not available
    PoolerCheck pooler_check_;
    Tenure tenure_;
    Usec until_;   // end of the wait
    Usec open_at_; // time of the next connection attempt if the session is closed
    Usec sent_at_ = 0;
    Asked asked_ = Asked::nothing;
    std::vector<Check> checks_; // those that the server has not accepted yet
    bool note_is_due_ = false;  // the grant commits together with the note
    bool confirm_ = false; // the time of the grant is uncertain, so a renewal has to confirm it
    bool start_is_due_ = false;
    bool may_be_held_ = false;
    int signal_ = 0; // the signal that ends the wait; 0: none
    Usec signal_at_ = 0;
    std::optional<int> status_;
    Outage outage_;
};

} // namespace leasectl
