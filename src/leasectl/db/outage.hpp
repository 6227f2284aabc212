// Decides when to retry after repeated failures, and which failures to report.
#pragma once

#include "leasectl/os/clock.hpp"

#include <string>

namespace leasectl {

class Outage {
public:
    // With `tells_changes`, each change of the reason is reported.
    explicit Outage(bool tells_changes = false) : tells_changes_(tells_changes) {}

    // Records a failure. Returns true if the caller should report it: the first one, and then one
    // every five minutes. The limit also covers several short outages, so that a connection that is
    // lost every second does not fill a log. An outage of half a minute is always reported.
    bool add(const std::string &reason);
    void end();

    bool goes_on() const { return since_ != never; }
    bool was_told() const { return was_told_; }
    const std::string &reason() const { return reason_; } // of the last failure

    // Returns the time to wait before the next try: a quarter of the outage so far, at least
    // `shortest` and at most 30 seconds.
    Usec pause(Usec shortest) const;

private:
    bool tells_changes_;
    Usec since_ = never;
    Usec tell_at_ = 0;
    bool was_told_ = false;
    std::string reason_;
};

} // namespace leasectl
