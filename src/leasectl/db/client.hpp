// A session for commands that can wait for each answer.
#pragma once

#include "leasectl/db/session.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/signals.hpp"

#include <functional>

namespace leasectl {

// The server refused a request, or did not answer it.
struct Refusal : Failure {
    explicit Refusal(const Answer &answer);
    bool is_final; // the same request would fail again
};

class Client {
public:
    explicit Client(ConnectionOptions &options, bool needs_functions = true);

    // After this call, TERM, INT, HUP and QUIT cancel the current statement and end leasectl.
    void cancel_by_signals() { signals_.emplace(); }

    // Both throw Refusal, which has the exit status.
    void connect();
    std::vector<Row> query(const std::string &sql, const std::vector<Value> &parameters = {},
                           Usec answer_by = never);

    // Returns SQL errors as answers. Throws Refusal only if the connection is lost, or if no answer
    // comes by `answer_by`.
    Answer ask(const std::string &sql, const std::vector<Value> &parameters, Usec answer_by);

    Session &session() { return session_; }

    // Repeats the work. If a request fails, reconnects and retries, unless the same request would
    // fail again.
    [[noreturn]] void repeat(const std::function<void()> &work);

    // Returns the status of the work. If the role lacks a privilege, reports the grants that it
    // needs for these objects (see suggest_grants).
    int with_advice(const std::string &objects, const std::function<int()> &work);

private:
    bool is_connected() const { return session_.state() == Session::State::idle; }
    void heed_signals();

    ConnectionOptions &options_;
    Session session_;
    Poller poller_;
    std::optional<Signals> signals_;
    int signal_ = 0;
    Usec give_up_at_ = never;
};

} // namespace leasectl
