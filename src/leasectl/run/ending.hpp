// How the command of leasectl run has ended, and what that means for its run.
#pragma once

#include <string>

namespace leasectl {

struct Ending {
    int status = 0;              // of the command, as ended_by() returns it
    int interrupted_by = 0;      // TERM or INT to leasectl while the command ran; 0: none
    bool timed_out = false;      // leasectl has ended the command, because of --timeout
    bool left_processes = false; // leasectl had to end other processes of its group

    // Many programs exit with 0 after TERM, with their work half done. That is no success.
    bool is_success() const { return status == 0 && interrupted_by == 0 && !timed_out; }

    std::string detail() const; // for the record

    // Returns the exit status of leasectl. `record` is the result of Attempt::finish().
    int exit_status(int record) const;
};

} // namespace leasectl
