// Compares the clock of the server with the clock of this machine.
#pragma once

#include "leasectl/doctor/crowd.hpp"

namespace leasectl {

class ServerClock {
public:
    // Reads the clock over all sessions, which may lead to different machines. Throws Violation if
    // the clock has jumped since the first call.
    void read(Crowd &crowd);

private:
    // The clock of the server minus that of this machine, at the time of each reading, was between
    // two limits. These are the highest lower limit and the lowest upper limit so far.
    Usec at_least_ = -never;
    Usec at_most_ = never;
};

} // namespace leasectl
