// The processes of a run communicate through shared memory and a pipe. Children send an event to
// the parent before and after each operation, so the parent has the history even if a child is
// paused or killed at the worst moment.
#ifndef LEASE_CHAOS_EVENTS_HPP
#define LEASE_CHAOS_EVENTS_HPP

#include "history.hpp"

#include <atomic>
#include <functional>
#include <string>

#include <sys/types.h>

namespace chaos {

enum class Phase : int { baseline, chaos, healing };

// Mapped from a file. `clock_offset` must come first, because preload/clock.cpp reads it.
struct SharedState {
    std::atomic<Usec> clock_offset;
    std::atomic<Phase> phase;
    std::atomic<int> last_contender;
    std::atomic<bool> ddl_locked;        // keeps DDL and pg_repack from running concurrently
    std::atomic<bool> crashes_suspended; // set to let a pg_repack finish

    static SharedState *map(const std::string &path);
};

// An event is written to the pipe atomically. A later event about the same operation or transaction
// replaces the earlier one.
struct Event {
    enum class Type : int {
        operation,
        transaction,
        clock_jump,
        crash,
        fault,
        unexpected_error,
        leaked_lock,
        wasted_xid,
        uncontended_denial
    };
    Type type = Type::fault;
    int client = -1; // -1 for a nemesis
    Operation operation{};
    Transaction transaction{};
    ClockJump jump{}; // also carries the time span of a crash or denial
    char text[200] = {};

    static Event fault(const std::string &text);
    static Event clock_jump(const ClockJump &jump);
    static Event crash(Span when);
    static Event uncontended_denial(Span when);
};

class EventWriter {
public:
    EventWriter(int pipe, int client) : pipe_(pipe), client_(client) {}

    void emit(const Operation &operation) const;
    void emit(const Transaction &transaction) const;
    void emit(const ClockJump &jump) const;
    void emit(Event event) const;
    void emit(Event::Type type, const std::string &text) const;
    int client() const { return client_; }
    void fault(const std::string &name) const { emit(Event::fault(name)); }

private:
    int pipe_;
    int client_;
};

// Runs `body` in a child process until it is killed. Exceptions count as unexpected errors.
pid_t spawn(const EventWriter &events, const std::function<void()> &body);

void sleep_for(Usec duration);

} // namespace chaos

#endif
