// Uses a connection without blocking. Sends one statement at a time, and closes the connection if
// the answer does not come in time. Invariant: advance() never waits.
#pragma once

#include "leasectl/db/connection.hpp"
#include "leasectl/text/row.hpp"

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

namespace leasectl {

struct Answer {
    bool fine = false;
    bool disconnected = false; // the session is closed
    Usec unanswered_for = 0;   // the time that the session waited, if no answer came
    std::string sqlstate;
    std::string error; // one line
    std::string hint;
    std::vector<Row> rows;

    std::string with_hint() const { return hint.empty() ? error : error + ". " + hint; }
    bool is_true() const { return fine && rows.size() == 1 && rows[0][0] == "t"; }
};

struct Notice {
    std::string sqlstate;
    std::string message;
};

// When the transaction of a statement commits.
enum class Commit {
    at_once,
    after_next, // together with the next statement. Needs libpq 14, otherwise the same as at_once.
};

struct Statement {
    std::string sql; // "@." stands for the schema of the functions
    std::vector<Value> parameters;
    Commit commit = Commit::at_once;
    bool is_quiet = false; // the session does not print the warnings of this statement
};

inline constexpr const char *how_to_install =
    "run CREATE EXTENSION lease, or lease-hosted.sql on a hosted server";

class Session {
public:
    enum class State { closed, opening, idle, busy };

    // With `needs_functions`, a session cannot be opened if the database has no lease functions.
    // After connecting, the server has to answer the first query within `patience`.
    Session(ConnectionOptions &options, Usec patience, bool needs_functions = true);
    ~Session();
    Session(const Session &) = delete;
    Session &operator=(const Session &) = delete;

    Usec patience() const { return patience_; }
    void set_patience(Usec patience) { patience_ = patience; }

    State state() const { return state_; }
    bool is_pooled() const { return is_pooled_; }
    // Returns true if opening needs a password, and leasectl may ask for it.
    bool wants_password() const { return wants_password_; }

    // The schema of the lease functions as a quoted identifier. Empty: the database has none.
    const std::string &schema() const { return schema_; }
    // Returns true if the schema had this function when the session was opened. Older versions of
    // the extension have fewer functions.
    bool has(const std::string &function) const { return may_call_.count(function) > 0; }
    bool may_call(const std::string &name) const { return has(name) && may_call_.at(name); }
    bool has_periods() const { return has("lease_run_check"); } // the runs of version 1.3
    bool is_extension() const { return is_extension_; }         // false for the hosted script

    void open();
    void close(); // at once, in any state; cancels the current statement
    void cancel_request();
    Answer give_up(const std::string &reason); // closes the session, and returns that as a failure

    // Without an answer by `answer_by`, the session counts as lost.
    void send(const Statement &statement, Usec answer_by);

    // Returns the answer to the statement, or the reason why the session could not be opened or was
    // lost.
    std::optional<Answer> advance();

    // The descriptor and the time to wait for before the next advance().
    pollfd wanted() const;
    Usec due() const { return answer_by_; }

    const std::vector<Notice> &notices() const { return notices_; } // of the last statement

private:
    static void hear(void *session, const PGresult *notice);
    std::optional<Answer> connected(const Dialed &made);
    std::optional<Answer> looked_up(const Answer &schema);
    std::optional<Answer> collect();
    Answer finish();
    bool is_complete(bool is_synchronized);
    void synchronize();
    void explain_missing(Answer &answer) const;
    Answer lost();
    Answer unanswered();
    void transmit(const std::string &sql, const std::vector<Value> &parameters, Usec answer_by,
                  Commit commit);

    ConnectionOptions &options_;
    Usec patience_;
    bool needs_functions_;
    State state_ = State::closed;
    bool wants_password_ = false;
    bool is_pooled_ = false; // the connection goes through a pooler
    std::optional<Dialing> dialing_;
    std::string dialing_failed_; // reason; empty: no failure
    PGconn *connection_ = nullptr;
    std::string schema_;
    std::map<std::string, bool> may_call_; // for each function of the schema
    bool is_extension_ = false;
    Statement statement_; // the last one
    Answer pending_;
    std::vector<Notice> notices_;
    bool has_pending_ = false;
    Usec asked_at_ = 0;
    Usec answer_by_ = never;
    bool flushed_ = true;
    bool broken_ = false;        // a statement could not be sent
    bool is_committing_ = false; // the end of an open transaction was requested
};

} // namespace leasectl
