// Remembers the sessions that a job's descendants have started, in order to report those that
// survive a stop. leasectl does not signal them, except for those of su -c, because a new session
// is how a job starts a daemon.
#pragma once

#include "leasectl/os/job.hpp"

#include <map>
#include <set>

namespace leasectl {

class Daemons {
public:
    // Call this before a signal that may kill their parents.
    void note(const Job &job, Usec give_up_at = never);

    // Returns one running process of each noted session, by process ID. The leader may have exited.
    std::map<pid_t, Process> running() const;

private:
    std::set<pid_t> sessions_;
};

} // namespace leasectl
