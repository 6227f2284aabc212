// The place of a run that waits by polling, while the server keeps its turn in the queue. Behind a
// pooler, a blocking wait would occupy a server connection and stall a pause. The hosted script
// would grant the lease to a blocked waiter whose client has vanished. doc/internals/waiting.md has
// the protocol.
#pragma once

#include "leasectl/db/session.hpp"
#include "leasectl/run/tenure.hpp"

namespace leasectl {

// Passed as the token, this makes the server refuse a lease that another run with the same owner
// holds. A release with it removes the place, and ends only a tenure that was handed over to it.
inline constexpr const char *only_new_tenure = "-1";

class Place {
public:
    Place(Session &session, const Tenure &tenure, bool owner_is_shared)
        : session_(session), tenure_(tenure), owner_is_shared_(owner_is_shared) {}

    // Returns true if a wait on the current connection polls instead of blocking.
    bool is_needed() const;
    // Returns true if the next attempt is a poll. The first one never is, so that a free lease does
    // not depend on the pooler's server connections having loaded the current lease.so.
    bool is_polling() const { return is_waiting_ && is_needed(); }

    Statement poll() const;

    // Call this after a refusal if the wait continues. Returns the pause before the next poll.
    Usec keep(const Response &refusal);

    void forget() { is_waiting_ = false; } // a grant or a release has removed the place
    void give_up();                        // silently, because the place also lapses by itself

private:
    Session &session_;
    const Tenure &tenure_;
    bool owner_is_shared_;
    bool is_waiting_ = false;
    Usec position_ = 0; // 0 before the first poll
    Usec moved_at_ = 0; // when the position last changed
};

} // namespace leasectl
