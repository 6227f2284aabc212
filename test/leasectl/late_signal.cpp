// Preloaded into leasectl, to stop it as systemd stops all processes of a service, at the worst
// moment. Once the file $LATE_SIGNAL_FILE exists, leasectl and its command get the signal number
// $LATE_SIGNAL just before leasectl polls the command's status, and the command exits first.
#include <csignal>
#include <cstdlib>

#include <dlfcn.h>
#include <sys/wait.h>
#include <unistd.h>

extern "C" pid_t waitpid(pid_t pid, int *status, int options) {
    static const auto real = reinterpret_cast<decltype(&waitpid)>(dlsym(RTLD_NEXT, "waitpid"));
    if ((options & WCONTINUED) != 0 && (options & WNOHANG) != 0 &&
        unlink(std::getenv("LATE_SIGNAL_FILE")) == 0) {
        const int signal = std::atoi(std::getenv("LATE_SIGNAL"));
        kill(getpid(), signal);
        kill(pid, signal);
        siginfo_t info = {};
        waitid(P_PID, static_cast<id_t>(pid), &info, WEXITED | WNOWAIT);
    }
    return real(pid, status, options);
}
