// The child processes of a run: clients and nemeses. Killed clients are restarted.
// Invariant: no child, paused or running, outlives this object.
#ifndef LEASE_CHAOS_PROCESSES_HPP
#define LEASE_CHAOS_PROCESSES_HPP

#include "config.hpp"
#include "events.hpp"
#include "nemesis.hpp"

#include <functional>
#include <map>
#include <vector>

#include <sys/types.h>

namespace chaos {

class Processes {
public:
    Processes(const Config &config, SharedState &shared);
    ~Processes();
    Processes(const Processes &) = delete;
    Processes &operator=(const Processes &) = delete;

    // Returns false if no event arrives within a few milliseconds.
    bool next_event(Event &event);

    // Injects the faults that are timed by a client's operation: it may pause or kill that client,
    // move the clock, or crash the server. Returns the events to record for them.
    std::vector<Event> inject_faults(const Event &event);
    void resume_due_clients();

    void start_nemeses();
    void kill_clients();

private:
    void start_client(int number);
    void start_nemesis(std::uint64_t stream, const std::function<void(NemesisContext &)> &body);
    bool maybe_kill_client(int number);
    bool maybe_pause_client(int number, bool holds);
    bool maybe_freeze_holder(int number, const Operation &operation);
    bool pause_client(int number);
    ClockJump skip_silence();
    static void kill_all(std::vector<pid_t> &pids);

    const Config &config_;
    SharedState &shared_;
    Random rng_;
    int read_fd_ = -1;
    int write_fd_ = -1;
    int incarnations_ = 0;
    std::vector<pid_t> clients_;
    std::vector<pid_t> nemeses_;
    std::map<pid_t, Usec> paused_until_;
    std::set<int> abandoned_; // leases abandoned by their holder and not granted since
};

} // namespace chaos

#endif
