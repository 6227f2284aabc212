#include "leasectl/db/outage.hpp"

#include <algorithm>

namespace leasectl {

bool Outage::add(const std::string &reason) {
    const Usec now = boot_now();
    if (!is_ongoing())
        since_ = now;
    const bool has_changed = reports_changes_ && reason != reason_;
    reason_ = reason;
    const Usec due = was_reported_ ? report_at_ : std::min(report_at_, since_ + outage_log_delay);
    if (now < due && !has_changed)
        return false;
    was_reported_ = true;
    report_at_ = now + outage_log_interval;
    return true;
}

void Outage::end() {
    since_ = never;
    was_reported_ = false;
    reason_.clear();
}

Usec Outage::backoff(Usec minimum) const {
    return is_ongoing() ? std::clamp((boot_now() - since_) / 4, minimum, max_backoff) : minimum;
}

} // namespace leasectl
