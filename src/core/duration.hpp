// Converts intervals to microseconds.
// Invariant: the result depends on no calendar or time zone. A day has 24 hours.
#ifndef LEASE_CORE_DURATION_HPP
#define LEASE_CORE_DURATION_HPP

#include <cstdint>

namespace lease {

// Microseconds: a length of time, or a time as the server's timestamps have it.
using Usec = std::int64_t;

// The fields of an interval, as the server stores them.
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

// Returns a time to live, which must be greater than zero.
Duration ttl_from_interval(IntervalFields fields) noexcept;

// Returns the minimum time between a grant and the next one: zero or more.
Duration duration_from_interval(IntervalFields fields) noexcept;

// Returns a waiting or idle time: zero or more. A month has 30 days. An interval that is too long
// becomes the longest possible time.
Duration timeout_from_interval(IntervalFields fields) noexcept;

} // namespace lease

#endif
