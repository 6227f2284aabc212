// A blocking wrapper around Session, for the commands that have no lease to renew.
#pragma once

#include "leasectl/db/outage.hpp"
#include "leasectl/db/session.hpp"
#include "leasectl/os/exit_status.hpp"
#include "leasectl/os/signals.hpp"

#include <functional>

namespace leasectl {

// A request has failed or timed out.
struct RequestError : Failure {
    explicit RequestError(const Response &response);
    bool is_final; // the same request would fail again
};

// What a command needs of the lease functions. Only doctor accepts an unsupported database.
enum class Needs { nothing, any_version, supported_version };

class Client {
public:
    explicit Client(ConnectionOptions &options, Needs needs = Needs::supported_version);

    // After this call, TERM, INT, HUP and QUIT cancel the current statement and make leasectl exit.
    void cancel_by_signals() { signals_.emplace(); }

    // Both throw RequestError, which has the exit status, or Failure if the database is too old.
    void connect(); // does nothing if the session is open
    std::vector<Record> query(const std::string &sql, const std::vector<Value> &parameters = {},
                              Usec deadline = never);

    // Returns SQL errors as responses. Throws RequestError only if the connection is lost, or if no
    // response comes by `deadline`. Cancels the statement if it is still running at `cancel_at`.
    Response exec(const std::string &sql, const std::vector<Value> &parameters, Usec deadline,
                  Usec cancel_at = never);

    Session &session() { return session_; }

    // Calls the `work` that precedes repeat(), and retries it only after its connection is lost. A
    // wrong address therefore fails immediately.
    void begin(const std::function<void()> &work);

    // Calls `work` in a loop. If a request fails, reconnects and retries, unless the error is
    // permanent.
    [[noreturn]] void repeat(const std::function<void()> &work);

    // Returns the exit status of `work`. If the role lacks a privilege, reports the grants that it
    // needs for these objects (see suggest_grants).
    int with_grant_hints(const std::string &objects, const std::function<int()> &work);

private:
    bool is_connected() const { return session_.state() == Session::State::idle; }
    void handle_signals();
    void retry(const std::function<void()> &work);
    void back_off(const RequestError &error);

    ConnectionOptions &options_;
    Needs needs_;
    Session session_;
    Poller poller_;
    Outage outage_;
    std::optional<Signals> signals_;
    int signal_ = 0;
    Usec give_up_at_ = never;
};

} // namespace leasectl
