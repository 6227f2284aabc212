// How the command of leasectl run has ended, and what that means for its run.
#pragma once

#include <string>

namespace leasectl {

struct Outcome {
    int status = 0;              // the command's status, as ended_by() returns it
    int interrupted_by = 0;      // TERM or INT, if leasectl received one during the command
    bool timed_out = false;      // leasectl terminated the command because of --timeout
    bool left_processes = false; // leasectl had to terminate other processes of the group

    // Many programs exit with 0 after TERM, with their work half done. That does not count as a
    // success.
    bool is_success() const { return status == 0 && interrupted_by == 0 && !timed_out; }

    std::string detail() const; // the value for lease_runs.detail

    // Returns the exit status of leasectl. `record` is the result of Attempt::finish().
    int exit_status(int record) const;
};

} // namespace leasectl
