// Decides when to retry after repeated failures, and which failures to report.
#pragma once

#include "leasectl/os/timeouts.hpp"

#include <string>

namespace leasectl {

class Outage {
public:
    // With `reports_changes`, each change of the reason is reported.
    explicit Outage(bool reports_changes = false) : reports_changes_(reports_changes) {}

    // Records a failure. Returns true if the caller should report it: the first one, and then one
    // every five minutes. The limit also covers several short outages, so that a connection that is
    // lost every second does not fill a log. An outage that lasts 30 seconds is always reported.
    bool add(const std::string &reason);
    void end();

    bool is_ongoing() const { return since_ != never; }
    bool was_reported() const { return was_reported_; }
    const std::string &reason() const { return reason_; } // why the last attempt failed

    // Returns the delay before the next attempt: a quarter of the outage so far, between `minimum`
    // and max_backoff.
    Usec backoff(Usec minimum) const;

private:
    bool reports_changes_;
    Usec since_ = never;
    Usec report_at_ = 0;
    bool was_reported_ = false;
    std::string reason_;
};

} // namespace leasectl
