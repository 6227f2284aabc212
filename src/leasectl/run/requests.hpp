// Sends the statements that precede the command of leasectl run, and waits for their answers. It
// reconnects until the wait ends. All functions throw Failure if leasectl has to give up, also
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

    Usec until() const { return until_; } // end of the wait
    void wait_until(Usec until) { until_ = until; }

    // Opens the session if it is closed. With `overtime`, tries for some seconds after the wait.
    void connect(bool overtime);

    // Needs an open session. Returns the answer, even if a signal has arrived meanwhile.
    Answer ask(const Statement &statement);
    Answer ask(const Statement &statement, Usec patience);
    // Does the same for a statement that waits for a lease until the end of the wait.
    Answer ask_and_wait(Statement statement);
    Usec sent_at() const { return sent_at_; } // of the last statement

    // Returns if a new session may get a better answer. Otherwise throws with this message.
    void tolerate(const Answer &failure, const std::string &message);

    // Sleeps without a connection.
    void pause_until(Usec end);

    void end_after_signal();

private:
    void open(Usec limit);
    void heed_signals();
    void sleep_until(Usec time);
    bool supply_password();

    RunOptions &options_;
    Session &session_;
    Signals &signals_;
    Poller poller_;
    PoolerCheck pooler_check_;
    Outage outage_;
    Usec until_;
    Usec open_at_ = 0; // earliest time of the next connection attempt
    Usec sent_at_ = 0;
    int signal_ = 0;          // that ends the wait; 0: none
    Usec give_up_at_ = never; // after that signal, even without an answer
};

} // namespace leasectl
