// Converts intervals to microseconds.
// Invariant: the result depends on no calendar or time zone. A day has 24 hours.
#ifndef LEASE_CORE_DURATION_HPP
#define LEASE_CORE_DURATION_HPP

#include <cstdint>

namespace lease {

// Microseconds: either a duration, or a point in time with the epoch of TimestampTz.
using Usec = std::int64_t;

// Mirrors PostgreSQL's Interval, because core/ includes no server headers.
struct IntervalFields {
    std::int32_t months;
    std::int32_t days;
    Usec usec;
};

enum class DurationError : std::uint8_t {
    none,
    infinite,
    months, // not allowed, because a month has no fixed length
    negative,
    zero,
    too_long, // does not fit into 64 bits
};

struct Duration {
    Usec usec; // valid only without an error
    DurationError error;
};

// Converts a TTL, which must be finite, greater than zero, and without months.
Duration ttl_from_interval(IntervalFields fields) noexcept;

// Like ttl_from_interval(), but also accepts zero.
Duration duration_from_interval(IntervalFields fields) noexcept;

// Converts a timeout or an idle time, which must not be negative. Unlike the functions above, this
// counts a month as 30 days, and saturates on overflow.
Duration timeout_from_interval(IntervalFields fields) noexcept;

} // namespace lease

#endif
