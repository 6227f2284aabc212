// Preloaded into leasectl, to simulate a machine with very many processes. While the file
// $ENDLESS_SEARCH exists, the list of processes in /proc starts again whenever it ends.
#include <cstdarg>
#include <cstdlib>

#include <dlfcn.h>
#include <sys/syscall.h>
#include <unistd.h>

extern "C" long syscall(long number, ...) noexcept {
    static const auto real = reinterpret_cast<decltype(&syscall)>(dlsym(RTLD_NEXT, "syscall"));
    long args[6];
    std::va_list list;
    va_start(list, number);
    for (long &arg : args)
        arg = va_arg(list, long);
    va_end(list);
    for (;;) {
        const long result = real(number, args[0], args[1], args[2], args[3], args[4], args[5]);
        const bool is_end = number == SYS_getdents64 && result == 0;
        if (!is_end || access(std::getenv("ENDLESS_SEARCH"), F_OK) != 0)
            return result;
        usleep(10000);
        lseek(static_cast<int>(args[0]), 0, SEEK_SET);
    }
}
