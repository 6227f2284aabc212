// With this library in LD_PRELOAD, a flush takes as long as on replicated storage.
// Invariant: fdatasync() still flushes, and returns no sooner than 2 ms after it was called.
#include <sys/syscall.h>
#include <unistd.h>

#include <chrono>
#include <thread>

extern "C" int fdatasync(int file) {
    const auto end = std::chrono::steady_clock::now() + std::chrono::milliseconds(2);
    if (syscall(SYS_fdatasync, file) != 0)
        return -1;
    std::this_thread::sleep_until(end);
    return 0;
}
