// Runs calls of libpq and of the system in threads if they may block without limit.
// Invariant: these threads receive no signals, and the process ends without waiting for them.
#pragma once

#include <functional>

namespace leasectl {

// Returns false if the system could not start a thread. The work has not begun then.
bool run_in_background(std::function<void()> work);

// Returns true if such threads still run. The process must end by _exit then.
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
