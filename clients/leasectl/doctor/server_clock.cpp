#include "leasectl/doctor/server_clock.hpp"

#include "leasectl/db/statements.hpp"
#include "leasectl/text/duration.hpp"

#include <algorithm>
#include <cstdlib>

namespace leasectl {

namespace {

// The shortest time that leasectl run leaves between the end of a command and the expiry.
constexpr Usec tolerance = 20 * millisecond;

} // namespace

void ServerClock::read(SessionGroup &group) {
    const Usec sent_at = boot_now();
    for (const Response &response :
         group.exec_all(sql::clock_microseconds, std::vector<std::vector<Value>>(group.size()))) {
        const Usec time = std::strtoll(first_value(response).value_or("").c_str(), nullptr, 10);
        at_least_ = std::max(at_least_, time - boot_now());
        at_most_ = std::min(at_most_, time - sent_at);
    }
    if (at_least_ > at_most_ + tolerance)
        throw Violation("it has jumped by " + format_duration(at_least_ - at_most_));
}

} // namespace leasectl
