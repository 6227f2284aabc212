// Times in microseconds, on a monotonic clock. If the system supports it, the clock keeps running
// while the machine is suspended.
#pragma once

#include <cstdint>
#include <limits>
#include <vector>

#include <poll.h>

namespace leasectl {

using Usec = std::int64_t;

constexpr Usec millisecond = 1000;
constexpr Usec second = 1000 * millisecond;
constexpr Usec minute = 60 * second;
constexpr Usec never = std::numeric_limits<Usec>::max();

Usec boot_now() noexcept;

// Adds a duration to a time. Each of them may be `never`.
constexpr Usec later(Usec time, Usec duration) {
    return time == never || duration == never ? never : time + duration;
}

// Waits until a descriptor is ready, or until the given time, even if the machine is suspended
// meanwhile. Skips entries with a negative descriptor. EINTR counts as ready.
class Poller {
public:
    Poller();
    ~Poller();
    Poller(const Poller &) = delete;
    Poller &operator=(const Poller &) = delete;

    void wait(std::vector<pollfd> fds, Usec until);

private:
    int timer_;
};

} // namespace leasectl
