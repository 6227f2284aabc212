// Histories use the machine's clock, which all processes share. The clock nemesis offsets the
// server's clock from it, so the checker knows only bounds for the server's time.
#ifndef LEASE_CHAOS_TIMING_HPP
#define LEASE_CHAOS_TIMING_HPP

#include <algorithm>
#include <cstdint>
#include <ctime>
#include <limits>
#include <vector>

namespace chaos {

using Usec = std::int64_t;
constexpr Usec never = std::numeric_limits<Usec>::max();
constexpr Usec millisecond = 1000;
constexpr Usec second = 1000000;

struct Span {
    Usec from;
    Usec to;

    bool contains(Usec time) const { return from <= time && time <= to; }
    bool overlaps(const Span &other) const { return from <= other.to && other.from <= to; }
};

inline Usec now() {
    timespec time = {};
    clock_gettime(CLOCK_REALTIME, &time);
    return time.tv_sec * second + time.tv_nsec / 1000;
}

// At some point between `from` and `to`, the server's clock was set to machine time plus `offset`.
struct ClockJump {
    Usec from;
    Usec to;
    Usec offset;
};

class ServerClock {
public:
    // The jumps must be in chronological order.
    explicit ServerClock(const std::vector<ClockJump> &clock_jumps) : clock_jumps_(clock_jumps) {}

    // Bounds on what the server's clock can have read during `span`. The upper bound of an
    // open-ended span is `never`.
    Usec earliest(Span span) const {
        Usec earliest = never;
        for_each_offset(span, [&earliest](Span part, Usec offset) {
            earliest = std::min(earliest, part.from + offset);
        });
        return earliest;
    }
    Usec latest(Span span) const {
        if (span.to == never)
            return never;
        Usec latest = std::numeric_limits<Usec>::min();
        for_each_offset(span, [&latest](Span part, Usec offset) {
            latest = std::max(latest, part.to + offset);
        });
        return latest;
    }

private:
    // Visits each offset with the part of `span` in which it may have been in effect.
    template <typename Visit> void for_each_offset(Span span, Visit visit) const {
        for (std::size_t i = 0; i <= clock_jumps_.size(); i++) {
            const Span in_effect{i == 0 ? std::numeric_limits<Usec>::min()
                                        : clock_jumps_[i - 1].from,
                                 i == clock_jumps_.size() ? never : clock_jumps_[i].to};
            if (in_effect.overlaps(span))
                visit(Span{std::max(span.from, in_effect.from), std::min(span.to, in_effect.to)},
                      i == 0 ? 0 : clock_jumps_[i - 1].offset);
        }
    }

    const std::vector<ClockJump> &clock_jumps_;
};

} // namespace chaos

#endif
