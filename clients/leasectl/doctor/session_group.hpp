// A group of sessions that run statements concurrently, all driven by the main thread.
#pragma once

#include "leasectl/db/client.hpp"

#include <deque>
#include <stdexcept>

namespace leasectl {

// The server has broken a promise. The message says what it did instead.
struct Violation : std::runtime_error {
    using std::runtime_error::runtime_error;
};

// Returns the first value of a response, or nothing if the server has refused the call because of
// concurrent transactions. Such a call has changed nothing. Throws RequestError if the role lacks a
// privilege or the server is read-only, and Violation after other errors.
Value first_value(const Response &response);

class SessionGroup {
public:
    // Connects all sessions. Throws RequestError.
    SessionGroup(ConnectionOptions &options, const Signals &signals, std::size_t size);

    // Cancels the statements in flight and waits for them, so that none acquires a lease later.
    ~SessionGroup();
    SessionGroup(const SessionGroup &) = delete;
    SessionGroup &operator=(const SessionGroup &) = delete;

    std::size_t size() const { return members_.size(); }

    // Sends a statement over one of the sessions, and does not wait.
    void send(std::size_t member, const std::string &sql,
              const std::vector<Value> &parameters = {});

    // Returns true if the session gets its response within this time.
    bool responds_within(std::size_t member, Usec time);

    // Waits for the response. Throws Violation if none comes, and RequestError if the connection is
    // lost.
    Response response(std::size_t member);

    // Sends a statement and returns the first value of the response. Throws Violation after an
    // error.
    Value exec(std::size_t member, const std::string &sql,
               const std::vector<Value> &parameters = {});

    // Sends a statement over all sessions at the same time. Each session has parameters of its own.
    std::vector<Response> exec_all(const std::string &sql,
                                   const std::vector<std::vector<Value>> &parameters);

    void pause(Usec time);

private:
    struct Member {
        Member(ConnectionOptions &options, Usec timeout) : session(options, timeout) {}
        Session session;
        std::optional<Response> response;
    };

    bool close_idle_sessions();
    void wait(Usec until);
    void collect(Usec until, std::vector<pollfd> fds);

    const Signals &signals_;
    std::deque<Member> members_;
    Poller poller_;
};

} // namespace leasectl
