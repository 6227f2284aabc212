// With this library in LD_PRELOAD, a server's disk stalls on demand.
// Invariant: fdatasync() still flushes, but only once the file STALLED_DISK does not exist.
#include <sys/syscall.h>
#include <unistd.h>

#include <chrono>
#include <cstdlib>
#include <thread>

extern "C" int fdatasync(int file) {
    const char *const marker = std::getenv("STALLED_DISK");
    while (marker != nullptr && access(marker, F_OK) == 0)
        std::this_thread::sleep_for(std::chrono::milliseconds(10));
    return static_cast<int>(syscall(SYS_fdatasync, file));
}
