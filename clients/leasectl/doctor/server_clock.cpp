#include "leasectl/doctor/server_clock.hpp"

#include "leasectl/text/duration.hpp"

#include <algorithm>
#include <cstdlib>

namespace leasectl {

namespace {

constexpr const char *query =
    "SELECT (pg_catalog.date_part('epoch', pg_catalog.clock_timestamp())"
    " OPERATOR(pg_catalog.*) 1000000.0::pg_catalog.float8)::pg_catalog.int8";

// The shortest time that leasectl run leaves between the end of a command and the expiry.
constexpr Usec tolerance = 20 * millisecond;

} // namespace

void ServerClock::read(SessionGroup &group) {
    const Usec sent_at = boot_now();
    for (const Response &response :
         group.exec_all(query, std::vector<std::vector<Value>>(group.size()))) {
        const Usec time = std::strtoll(first_value(response).value_or("").c_str(), nullptr, 10);
        at_least_ = std::max(at_least_, time - boot_now());
        at_most_ = std::min(at_most_, time - sent_at);
    }
    if (at_least_ > at_most_ + tolerance)
        throw Violation("it has jumped by " + format_duration(at_least_ - at_most_));
}

} // namespace leasectl
