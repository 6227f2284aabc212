// Remembers the descendants of a job that have started a new session. leasectl never signals them,
// because that is how a job starts a daemon. It only reports them, because su -c does the same.
#pragma once

#include "leasectl/os/job.hpp"

#include <map>

namespace leasectl {

class Daemons {
public:
    // Call this before a signal that may kill their parents.
    void note(const Job &job);

    // Returns the noted processes that are still running, by process ID.
    std::map<pid_t, Process> running() const;

private:
    std::map<pid_t, Process> noted_;
};

} // namespace leasectl
