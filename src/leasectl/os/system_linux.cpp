// Implements system.hpp with timerfd, signalfd and /proc.
#include "leasectl/os/system.hpp"

#ifdef LEASECTL_LINUX

#include <cctype>
#include <cerrno>
#include <fstream>
#include <sstream>
#include <system_error>

#include <dirent.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

namespace leasectl {

namespace {

// Returns false in a chroot without /proc, and if /proc shows another PID namespace, where these
// process IDs belong to other processes. The line NSpid has an ID for each namespace, from that of
// /proc to that of leasectl.
bool proc_is_ours() {
    std::ifstream file("/proc/self/status");
    const std::string ours = "NSpid:\t" + std::to_string(getpid());
    std::string line;
    while (std::getline(file, line))
        if (line == ours)
            return true;
    return false;
}

// Reads /proc/PID/stat. Its second field, a name in parentheses, may contain any characters.
bool is_live_member(const std::string &pid, pid_t group) {
    std::ifstream file("/proc/" + pid + "/stat");
    std::string line;
    std::getline(file, line);
    std::istringstream fields(line.substr(line.rfind(')') + 1));
    char state = 0;
    pid_t parent = 0;
    pid_t process_group = 0;
    return fields >> state >> parent >> process_group && process_group == group && state != 'Z' &&
           state != 'X';
}

} // namespace

int make_timer() {
    const int fd = timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC | TFD_NONBLOCK);
    if (fd < 0)
        throw std::system_error(errno, std::generic_category(), "could not create a timer");
    return fd;
}

void poll_until(pollfd *fds, nfds_t count, Usec until) noexcept {
    itimerspec spec = {};
    if (until != never) {
        // Zero would disarm the timer. A time in the past fires immediately.
        const Usec instant = until > 0 ? until : 1;
        spec.it_value.tv_sec = static_cast<time_t>(instant / second);
        spec.it_value.tv_nsec = static_cast<long>(instant % second * 1000);
    }
    timerfd_settime(fds[count - 1].fd, TFD_TIMER_ABSTIME, &spec, nullptr);
    poll(fds, count, -1);
}

int open_signals(const sigset_t &signals) {
    const int fd = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
    if (fd < 0)
        throw std::system_error(errno, std::generic_category(), "could not create a signalfd");
    return fd;
}

std::optional<SignalInfo> read_signal(int fd) {
    signalfd_siginfo info = {};
    if (read(fd, &info, sizeof info) != static_cast<ssize_t>(sizeof info))
        return std::nullopt;
    return SignalInfo{static_cast<int>(info.ssi_signo), info.ssi_code};
}

void close_signals(int fd) {
    close(fd);
}

void name_process(const char *name) noexcept {
    prctl(PR_SET_NAME, name);
}

bool close_from([[maybe_unused]] int first) noexcept {
    // cppcheck-suppress ConfigurationNotChecked
#ifdef SYS_close_range
    return syscall(SYS_close_range, first, ~0U, 0) == 0;
#else
    return false;
#endif
}

bool has_only_zombies(pid_t group) {
    DIR *processes = proc_is_ours() ? opendir("/proc") : nullptr;
    if (processes == nullptr)
        return false;
    bool found = false;
    while (const dirent *each = readdir(processes))
        found = found || (std::isdigit(static_cast<unsigned char>(each->d_name[0])) != 0 &&
                          is_live_member(each->d_name, group));
    closedir(processes);
    return !found;
}

} // namespace leasectl

#endif
