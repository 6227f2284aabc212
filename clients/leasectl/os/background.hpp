// Runs libpq and system calls that may block indefinitely in background threads.
// Invariant: these threads receive no signals, and the process exits without waiting for them.
#pragma once

#include <functional>

namespace leasectl {

// Returns false, without calling `work`, if the system could not start a thread.
bool run_in_background(std::function<void()> work);

// Returns true if background threads are still running, in which case the process must use _exit.
bool anything_in_background();

// Lets a thread wake another one that polls a descriptor.
class Event {
public:
    Event(); // throws std::system_error
    ~Event();
    Event(const Event &) = delete;
    Event &operator=(const Event &) = delete;

    void set() const;
    int fd() const { return pipe_[0]; } // readable after set()

private:
    int pipe_[2] = {};
};

} // namespace leasectl
