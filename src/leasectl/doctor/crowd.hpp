// Several sessions that work at the same time.
#pragma once

#include "leasectl/db/client.hpp"

#include <deque>
#include <stdexcept>

namespace leasectl {

// The server does not do what a promise says. The message tells what it has done.
struct Violation : std::runtime_error {
    using std::runtime_error::runtime_error;
};

// Returns the first value of an answer, or nothing if the server has refused the call because of
// concurrent transactions. Such a call has changed nothing. Throws Refusal if the role lacks a
// privilege or the server is read-only, and Violation after other errors.
Value first_value(const Answer &answer);

class Crowd {
public:
    // Connects all sessions. Throws Refusal.
    Crowd(ConnectionOptions &options, const Signals &signals, std::size_t size);

    // Cancels the statements that were sent and waits for their end, so none takes a lease later.
    ~Crowd();
    Crowd(const Crowd &) = delete;
    Crowd &operator=(const Crowd &) = delete;

    std::size_t size() const { return members_.size(); }

    // Sends a statement over one of the sessions, and does not wait.
    void send(std::size_t member, const std::string &sql,
              const std::vector<Value> &parameters = {});

    // Returns true if the session gets its answer within this time.
    bool answers_within(std::size_t member, Usec time);

    // Waits for the answer. Throws Violation if none comes, and Refusal if the connection is lost.
    Answer answer(std::size_t member);

    // Sends a statement and returns the first value of the answer. Throws Violation after an error.
    Value ask(std::size_t member, const std::string &sql,
              const std::vector<Value> &parameters = {});

    // Sends a statement over all sessions at the same time. Each session has parameters of its own.
    std::vector<Answer> ask_all(const std::string &sql,
                                const std::vector<std::vector<Value>> &parameters);

    void pause(Usec time);

private:
    struct Member {
        Member(ConnectionOptions &options, Usec patience) : session(options, patience) {}
        Session session;
        std::optional<Answer> answer;
    };

    bool close_idle_sessions();
    void wait(Usec until);
    void collect(Usec until, std::vector<pollfd> wanted);

    const Signals &signals_;
    std::deque<Member> members_;
    Poller poller_;
};

} // namespace leasectl
