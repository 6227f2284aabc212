// One non-blocking connection, used only by the main thread. It sends one statement at a time, and
// closes the connection if the response misses its deadline.
// Invariant: advance() never blocks, except briefly when it gives up an attempt behind a pooler.
#pragma once

#include "leasectl/db/connection.hpp"
#include "leasectl/db/record.hpp"

#include <optional>
#include <set>
#include <string>
#include <vector>

namespace leasectl {

struct Response {
    bool ok = false;
    bool disconnected = false; // the session is closed
    Usec timed_out_after = 0;  // how long the session waited, if no response came
    std::string sqlstate;
    std::string error; // one line
    std::string hint;
    std::vector<Record> rows;

    std::string with_hint() const {
        return hint.empty() ? error
                            : error.substr(0, error.find_last_not_of('.') + 1) + ". " + hint;
    }
    bool is_true() const { return ok && rows.size() == 1 && rows[0].value() == "t"; }
};

struct Notice {
    std::string sqlstate;
    std::string message;
};

// When the transaction of a statement commits.
enum class Commit {
    immediate,
    after_next, // with the next statement
};

struct Statement {
    std::string sql; // "@." stands for the schema of the functions
    std::vector<Value> parameters;
    Commit commit = Commit::immediate;
    bool is_quiet = false;   // the session does not print the warnings of this statement
    bool is_attempt = false; // it can acquire a lease, or commit an acquisition
};

inline constexpr const char *how_to_install =
    "run CREATE EXTENSION lease, or lease-hosted-plain.sql on managed PostgreSQL";

class Session {
public:
    enum class State { closed, opening, idle, busy };

    // With `needs_functions`, a session cannot be opened if the database has no lease functions.
    // After connecting, the server has to respond to the first query within `timeout`.
    Session(const ConnectionOptions &options, Usec timeout, bool needs_functions = true);
    ~Session() { close(); }
    Session(const Session &) = delete;
    Session &operator=(const Session &) = delete;

    Usec timeout() const { return timeout_; }
    void set_timeout(Usec timeout) { timeout_ = timeout; }

    State state() const { return state_; }
    bool awaits_response() const { return state_ == State::opening || state_ == State::busy; }
    // Both describe the last connection that was opened, even after it has been closed.
    bool is_proxied() const { return backend_.is_proxied; }
    bool is_pooled() const { return backend_.is_pooled; }
    bool is_standby() const; // needs an open session
    // The server's time when the session was opened, in seconds since 1970.
    const std::string &opened_at() const { return backend_.opened_at; }
    // Returns true if the session is closed although the last open() has reached the server.
    bool was_cut_off() const { return state_ == State::closed && has_connected_; }
    // Returns true if opening needs a password, and leasectl may ask for it.
    bool wants_password() const { return wants_password_; }

    // The schema of the lease functions as a quoted identifier. Empty: the database has none.
    const std::string &schema() const { return backend_.schema; }
    // Returns true if the schema had this function when the session was opened.
    bool has(const std::string &function) const { return backend_.functions.contains(function); }
    // Returns true if the role then lacked a privilege on this function, or on dist_lock_held_run.
    bool is_denied(const std::string &object) const { return backend_.denied.contains(object); }
    bool is_extension() const { return backend_.is_extension; } // false for the hosted script

    void open();
    void close(); // immediately, in any state; cancels the current statement
    void cancel_request();
    Response give_up(const std::string &reason); // closes the session and returns the failure
    Response timed_out();                        // does the same as if the deadline had passed
    void take_over(Session &other);              // continues on the connection of an idle session

    // Without a response by `deadline`, the session counts as lost.
    void send(const Statement &statement, Usec deadline);

    // Returns the response to the statement, or the reason why the session could not be opened or
    // was lost.
    std::optional<Response> advance();

    // The descriptor and the time to wait for before the next advance().
    pollfd poll_fd() const;
    Usec deadline() const { return deadline_; }

    const std::vector<Notice> &notices() const { return notices_; } // raised by the last statement

private:
    // What the first query of a connection has found out.
    struct Backend {
        std::string schema;
        std::set<std::string> functions;
        std::set<std::string> denied;
        std::string opened_at;
        bool is_extension = false;
        bool is_proxied = false; // the connection goes through a pooler or a TCP proxy
        bool is_pooled = false;  // the connection goes through a pooler
    };

    void reset_attempt();
    static void on_notice(void *session, const PGresult *notice);
    std::optional<Response> handle_connected(const ConnectResult &result);
    void request_schema();
    std::optional<Response> handle_schema(const Response &schema);
    std::optional<Response> collect();
    Response finish();
    bool is_complete(bool is_synchronized);
    void synchronize();
    void explain_missing(Response &response) const;
    Response connection_lost();
    void transmit(const std::string &sql, const std::vector<Value> &parameters, Usec deadline,
                  Commit commit);

    const ConnectionOptions &options_;
    Usec timeout_;
    bool needs_functions_;
    State state_ = State::closed;
    bool wants_password_ = false;
    bool has_connected_ = false;
    bool may_read_port_ = true; // a hardened server may have revoked inet_client_port()
    Backend backend_;
    std::optional<Connector> connector_;
    std::string connect_error_; // empty unless connecting could not start
    std::string search_error_;  // see ConnectResult
    PGconn *connection_ = nullptr;
    Statement statement_; // the last statement sent
    Response pending_;
    std::vector<Notice> notices_;
    bool has_pending_ = false;
    Usec sent_at_ = 0;
    Usec deadline_ = never;
    bool flushed_ = true;
    bool broken_ = false;        // a statement could not be sent
    bool is_committing_ = false; // the commit or rollback of a pipeline has been sent
};

} // namespace leasectl
