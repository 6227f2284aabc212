// Sends the statements that precede the command of leasectl run, and waits for their responses. It
// reconnects until the wait ends. All functions throw Failure if leasectl has to give up, including
// after a signal. The message of the failure may be empty.
#pragma once

#include "leasectl/db/outage.hpp"
#include "leasectl/db/pooler_check.hpp"
#include "leasectl/db/session.hpp"
#include "leasectl/os/signals.hpp"
#include "leasectl/run/run.hpp"

namespace leasectl {

class Requests {
public:
    Requests(RunOptions &options, Session &session, Signals &signals);

    Usec until() const { return until_; } // when the wait for the lease ends
    void set_wait_end(Usec until) { until_ = until; }

    // Opens the session if it is closed. With `extend_wait`, keeps trying for the in-doubt timeout
    // after the wait has ended. The first response that is lost after the wait always starts that
    // timeout, so that any request is repeated whose connection breaks or hangs.
    void connect(bool extend_wait);
    void extend_retries(Usec end) { retry_until_ = end; } // the earliest end of an extended wait

    // Returns true if a request has hung through the wait and the in-doubt timeout.
    bool has_hung() const { return lost_at_ >= later(until_, in_doubt_timeout(options_.ttl)); }
    Failure last_failure() const { return {exit_unavailable, outage_.reason()}; }

    // Needs an open session. A signal cancels the statement, whose response is still returned if it
    // comes within the cancel timeout. Otherwise it counts as lost.
    Response exec(const Statement &statement);
    Response exec(const Statement &statement, Usec timeout);
    // Does the same for an attempt whose response may take until the end of the wait.
    Response exec_blocking(Statement statement);
    Usec sent_at() const { return sent_at_; } // when the last statement was sent

    // Throws with this message if the error is permanent. Otherwise prepares for a retry, which
    // needs a new session except after a serialization failure.
    void handle_failure(const Response &failure, const std::string &message);

    // Call this after an attempt of a wait has worked, so that the failures of a long wait do not
    // add up to ever longer delays.
    void forget_failures();

    void pause_until(Usec end);
    void disconnect_until(Usec end); // pauses without a connection

    bool is_signaled(); // also reads the signals that have just arrived
    bool has_given_up() const { return boot_now() >= give_up_at_; } // the cancel timeout has passed
    void throw_if_signaled();

private:
    bool back_off(const Response &response);
    void open(Usec deadline);
    void end_outage();
    void note_loss();
    void handle_signals();
    void sleep_until(Usec time);
    bool supply_password();

    RunOptions &options_;
    Session &session_;
    Signals &signals_;
    Poller poller_;
    PoolerCheck pooler_check_;
    Outage outage_;
    Usec until_;
    Usec retry_until_ = 0;
    Usec lost_at_ = 0; // when the first response after the wait was lost, or else the latest one
    Usec open_at_ = 0; // earliest time of the next connection attempt
    Usec sent_at_ = 0;
    int serialization_retries_ = 0;
    int signal_ = 0;          // the signal that has interrupted the wait, or 0
    Usec give_up_at_ = never; // when to stop waiting for a response after that signal
};

} // namespace leasectl
