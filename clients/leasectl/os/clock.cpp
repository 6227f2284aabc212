#include "leasectl/os/clock.hpp"

#include "leasectl/os/system.hpp"

#include <ctime>

#include <unistd.h>

namespace leasectl {

Usec boot_now() noexcept {
    timespec now = {};
#ifdef CLOCK_BOOTTIME
    clock_gettime(CLOCK_BOOTTIME, &now);
#else
    clock_gettime(CLOCK_MONOTONIC, &now); // on macOS, this clock runs during a suspend
#endif
    return now.tv_sec * second + now.tv_nsec / 1000;
}

Poller::Poller() : timer_(make_timer()) {}

Poller::~Poller() {
    close(timer_);
}

void Poller::wait(std::vector<pollfd> fds, Usec until) {
    fds.push_back({timer_, POLLIN, 0});
    poll_until(fds.data(), static_cast<nfds_t>(fds.size()), until);
}

} // namespace leasectl
