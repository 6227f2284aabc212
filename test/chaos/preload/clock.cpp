// Preloaded into the server to skew its wall clock. The offset comes from the file named by
// CHAOS_SHARED, which a test may change at any time. Timers use other clocks and are unaffected.
// A test can also disable polling in one process: see test/harness/lib/Lease/Sleep.pm.
#include <csignal>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <ctime>

#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/time.h>
#include <unistd.h>

namespace {

const volatile std::int64_t *map_offset() {
    static const std::int64_t none = 0;
    const char *path = std::getenv("CHAOS_SHARED");
    const int file = path != nullptr ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file < 0)
        return &none;
    void *memory = mmap(nullptr, sizeof(std::int64_t), PROT_READ, MAP_SHARED, file, 0);
    close(file);
    return memory == MAP_FAILED ? &none : static_cast<const std::int64_t *>(memory);
}

// The path is relative to the data directory, where the test creates this file.
bool is_polling_disabled() {
    char path[32];
    std::snprintf(path, sizeof(path), "no_polling.%d", getpid());
    return access(path, F_OK) == 0;
}

} // namespace

extern "C" __attribute__((visibility("default"))) int epoll_wait(int set, epoll_event *events,
                                                                 int capacity, int timeout_ms) {
    constexpr int shortest_poll_ms = 900; // just below max_sleep in src/waiting/wait_loop.cpp
    if (timeout_ms < shortest_poll_ms || !is_polling_disabled())
        return epoll_pwait(set, events, capacity, timeout_ms, nullptr);
    // The server leaves the alarm of a cancelled timeout armed, which would end the sleep, too.
    sigset_t blocked;
    sigprocmask(SIG_BLOCK, nullptr, &blocked);
    sigaddset(&blocked, SIGALRM);
    return epoll_pwait(set, events, capacity, -1, &blocked);
}

extern "C" __attribute__((visibility("default"))) int gettimeofday(timeval *time, void *) noexcept {
    static const volatile std::int64_t *const offset = map_offset();
    constexpr std::int64_t second = 1000000;
    timespec real = {};
    std::int64_t shift = 0;
    // Retry if the offset changed. Otherwise, a process descheduled between the two reads could
    // return a time that the skewed clock never showed.
    do {
        shift = *offset;
        clock_gettime(CLOCK_REALTIME, &real);
    } while (shift != *offset);
    const std::int64_t shifted = real.tv_sec * second + real.tv_nsec / 1000 + shift;
    time->tv_sec = shifted / second;
    time->tv_usec = shifted % second;
    return 0;
}
