#include "leasectl/db/outage.hpp"

#include <algorithm>

namespace leasectl {

namespace {

constexpr Usec longest_pause = 30 * second;
constexpr Usec between_lines = 300 * second;
constexpr Usec longest_unreported = 30 * second;

} // namespace

bool Outage::add(const std::string &reason) {
    const Usec now = boot_now();
    if (!goes_on())
        since_ = now;
    const bool is_news = tells_changes_ && reason != reason_;
    reason_ = reason;
    const Usec tell_at = was_told_ ? tell_at_ : std::min(tell_at_, since_ + longest_unreported);
    if (now < tell_at && !is_news)
        return false;
    was_told_ = true;
    tell_at_ = now + between_lines;
    return true;
}

void Outage::end() {
    since_ = never;
    was_told_ = false;
    reason_.clear();
}

Usec Outage::pause(Usec shortest) const {
    return goes_on() ? std::clamp((boot_now() - since_) / 4, shortest, longest_pause) : shortest;
}

} // namespace leasectl
