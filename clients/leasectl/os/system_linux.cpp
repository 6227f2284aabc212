// Implements system.hpp with timerfd, signalfd and /proc.
#include "leasectl/os/system.hpp"

#ifdef LEASECTL_LINUX

#include <cerrno>
#include <charconv>
#include <cstring>
#include <fstream>
#include <string_view>
#include <system_error>

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>

namespace leasectl {

namespace {

// A record of getdents64(2). Not every C library declares it.
struct DirectoryEntry {
    std::uint64_t inode;
    std::int64_t offset;
    std::uint16_t size;
    std::uint8_t type;
    char name[256];
};

// Returns the number at the start of the text, or 0 if there is none.
template <typename Number> Number leading_number(std::string_view text) noexcept {
    Number number = 0;
    std::from_chars(text.data(), text.data() + text.size(), number);
    return number;
}

// Parses /proc/PID/stat. Its second field, a name in parentheses, may contain any characters.
std::optional<Process> parse_stat(std::string_view line) noexcept {
    // The numbers are those of proc(5).
    enum Field {
        state = 3,
        parent = 4,
        group = 5,
        terminal = 7,
        threads = 20,
        start_time = 22,
        caught = 34
    };
    const std::size_t name_start = line.find('(') + 1;
    const std::size_t name_end = line.rfind(')');
    std::string_view fields[caught + 1];
    std::size_t position = name_end;
    for (int field = state; field <= caught; field++) {
        position = line.find(' ', position);
        if (position == std::string_view::npos)
            return std::nullopt;
        fields[field] = line.substr(++position);
    }
    Process process = {};
    process.parent = leading_number<pid_t>(fields[parent]);
    process.group = leading_number<pid_t>(fields[group]);
    process.started = leading_number<Usec>(fields[start_time]) * second / sysconf(_SC_CLK_TCK);
    // The state is that of the main thread, which can exit before the others.
    process.is_zombie = (fields[state][0] == 'Z' || fields[state][0] == 'X') &&
                        leading_number<int>(fields[threads]) <= 1;
    process.has_terminal = leading_number<int>(fields[terminal]) != 0;
    process.catches_interrupt =
        (leading_number<unsigned>(fields[caught]) & 1U << (SIGINT - 1)) != 0;
    line.copy(process.name, std::min(name_end - name_start, sizeof process.name - 1), name_start);
    return process;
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

// The line NSpid has an ID for each namespace, from that of /proc to that of leasectl.
bool proc_is_ours() {
    std::ifstream file("/proc/self/status");
    const std::string ours = "NSpid:\t" + std::to_string(getpid());
    std::string line;
    while (std::getline(file, line))
        if (line == ours)
            return true;
    return false;
}

std::optional<Process> read_process(pid_t pid) noexcept {
    constexpr char file[] = "/stat";
    char path[32] = "/proc/";
    char *end = std::to_chars(path + std::strlen(path), std::end(path) - sizeof file, pid).ptr;
    std::memcpy(end, file, sizeof file);
    const int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return std::nullopt;
    char line[1024]; // more than the fields that parse_stat() reads can take
    const ssize_t size = read(fd, line, sizeof line);
    close(fd);
    return size > 0 ? parse_stat({line, static_cast<std::size_t>(size)}) : std::nullopt;
}

ProcessIds::ProcessIds() noexcept : fd_(open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC)) {}

pid_t ProcessIds::next() noexcept {
    for (;;) {
        if (offset_ >= size_) {
            offset_ = 0;
            size_ = syscall(SYS_getdents64, fd_, buffer_, sizeof buffer_);
            if (size_ <= 0)
                return 0;
        }
        const auto *entry = reinterpret_cast<const DirectoryEntry *>(buffer_ + offset_);
        offset_ += entry->size;
        if (const auto pid = leading_number<pid_t>(entry->name))
            return pid;
    }
}

} // namespace leasectl

#endif
