// Compares the clock of the server with the clock of this machine.
#pragma once

#include "leasectl/doctor/session_group.hpp"

namespace leasectl {

class ServerClock {
public:
    // Reads the clock over all sessions, which may lead to different machines. Throws Violation if
    // the clock has jumped since the first call.
    void read(SessionGroup &group);

private:
    // Each reading gives a lower and an upper bound for the offset between the server's clock and
    // the local one. These are the tightest bounds so far.
    Usec at_least_ = -never;
    Usec at_most_ = never;
};

} // namespace leasectl
