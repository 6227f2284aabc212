#include "leasectl/os/guard.hpp"

#include "leasectl/os/descriptors.hpp"
#include "leasectl/os/system.hpp"

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <system_error>

#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

namespace leasectl {

namespace {

// The memory from which ps(1) and pkill(1) read the arguments of this process.
char *title = nullptr;
std::size_t title_size = 0;

enum class Kind : char { deadline, only_kill };

// The socket is a stream, but a message this short arrives whole or not at all.
struct Message {
    Kind kind;
    Deadline deadline;
};

// Runs in the guard process. Uses only system calls, because leasectl may have had threads when it
// forked.
class Watch {
public:
    Watch(int fd, int timer, Job &job, Deadline deadline, Usec grace) noexcept
        : fd_(fd), timer_(timer), job_(job), deadline_(deadline), grace_(grace) {}

    [[noreturn]] void run() noexcept {
        for (;;) {
            act(boot_now());
            pollfd fds[] = {{orphaned_ ? -1 : fd_, POLLIN, 0}, {timer_, POLLIN, 0}};
            poll_until(fds, 2, next());
            if (!orphaned_)
                read_messages();
        }
    }

private:
    void act(Usec now) noexcept {
        // After a suspend, the timeout can have passed before the first KILL.
        const bool gives_up = sent_kill_ && now >= deadline_.kill_at + guard_exit_timeout;
        if (orphaned_ && (gives_up || !job_.has_processes()))
            _exit(0);
        if (!sent_term_ && now >= term_time()) {
            sent_term_ = true;
            polls_steps_ = true;
            notify_parent();
            job_.terminate_command(deadline_.kill_at);
        }
        if (polls_steps_ && now < deadline_.kill_at)
            job_.terminate_steps(deadline_.kill_at);
        if (boot_now() >= deadline_.kill_at && (!sent_kill_ || orphaned_)) {
            if (!sent_kill_)
                notify_parent();
            sent_kill_ = true;
            job_.kill_all();
        }
    }

    Usec term_time() const noexcept {
        if (orphaned_)
            return deadline_.term_at;
        return deadline_.term_at +
               std::min(guard_term_delay, (deadline_.kill_at - deadline_.term_at) / 4);
    }

    Usec next() const noexcept {
        if (orphaned_)
            return boot_now() + guard_poll_interval;
        if (sent_kill_)
            return never;
        if (polls_steps_)
            return std::min(boot_now() + guard_poll_interval, deadline_.kill_at);
        return sent_term_ ? deadline_.kill_at : std::min(term_time(), deadline_.kill_at);
    }

    void read_messages() noexcept {
        Message message = {};
        for (;;) {
            const ssize_t got = recv(fd_, &message, sizeof message, 0);
            if (got < 0 && (errno == EAGAIN || errno == EINTR))
                return;
            if (got != static_cast<ssize_t>(sizeof message)) {
                handle_parent_death();
                return;
            }
            handle(message);
        }
    }

    void handle(const Message &message) noexcept {
        if (message.kind == Kind::only_kill) {
            sent_term_ = true;
            polls_steps_ = false;
        }
        // Once the guard has sent TERM, the command is shutting down and more time would not help.
        if (message.kind == Kind::only_kill || !sent_term_)
            deadline_ = message.deadline;
    }

    // Terminates the command immediately, because leasectl has died and no process renews the
    // lease. TERM comes first, so that the command can clean up.
    void handle_parent_death() noexcept {
        const Usec now = boot_now();
        orphaned_ = true;
        deadline_.term_at = std::min(deadline_.term_at, now);
        deadline_.kill_at = std::min(deadline_.kill_at, now + grace_);
        sent_term_ = false;
    }

    void notify_parent() const noexcept {
        const char byte = 'x';
        if (!orphaned_)
            send(fd_, &byte, 1, 0);
    }

    int fd_;
    int timer_;
    Job &job_;
    Deadline deadline_;
    Usec grace_;
    bool sent_term_ = false;
    // The guard sleeps while leasectl stops the job, because a busy machine wakes a sleeping
    // process sooner, and two searches of /proc would slow each other down.
    bool polls_steps_ = false;
    bool sent_kill_ = false;
    bool orphaned_ = false;
};

// The descriptor limit can be a billion, and closing that many one by one would take too long.
int descriptor_limit() noexcept {
    constexpr long max_limit = 65536;
    const long limit = sysconf(_SC_OPEN_MAX);
    return static_cast<int>(limit > 0 ? std::min(limit, max_limit) : max_limit);
}

// Closes the descriptors of leasectl. Otherwise its sessions would stay open, and a program that
// reads its output would wait for the guard.
void close_all_but(int kept, int also) noexcept {
    const int above = std::max(kept, also) + 1;
    const int end = close_from(above) ? above : descriptor_limit();
    for (int fd = 0; fd < end; fd++)
        if (fd != kept && fd != also)
            close(fd);
}

[[noreturn]] void run_guard(int fd, int timer, Job &job, Deadline deadline, Usec grace) noexcept {
    setsid();
    // Otherwise pkill(1) with the name or the arguments of leasectl would kill the guard, too.
    // pidof(1) with the path of leasectl still finds it.
    name_process(guard_name);
    std::strncpy(title, guard_name, title_size);
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, nullptr);
    close_all_but(fd, timer);
    if (chdir("/") != 0)
        _exit(1);
    Watch(fd, timer, job, deadline, grace).run();
}

} // namespace

void save_argv(int argc, char **argv) {
    const char *last = argv[argc - 1];
    title = argv[0];
    title_size = static_cast<std::size_t>(last - title) + std::strlen(last);
}

Guard::Guard(Job &job, Deadline deadline, Usec grace) {
    const int timer = make_timer();
    int ends[2] = {};
    try {
        make_socket_pair(ends);
    } catch (const std::system_error &) {
        close(timer);
        throw;
    }
    pid_ = fork();
    if (pid_ == 0)
        run_guard(ends[1], timer, job, deadline, grace);
    const int error = errno;
    close(ends[1]);
    close(timer);
    fd_ = ends[0];
    if (pid_ < 0) {
        close(fd_);
        throw std::system_error(error, std::generic_category(), "could not start the guard");
    }
}

Guard::~Guard() {
    if (is_alive()) {
        kill(pid_, SIGKILL);
        while (waitpid(pid_, nullptr, 0) < 0 && errno == EINTR) {
        }
    }
    close(fd_);
}

void Guard::detach() noexcept {
    close(fd_);
    fd_ = -1;
    pid_ = -1;
}

bool Guard::is_alive() noexcept {
    if (pid_ > 0 && waitpid(pid_, nullptr, WNOHANG) == pid_)
        pid_ = -1;
    return pid_ > 0;
}

void Guard::extend(Deadline deadline) const noexcept {
    const Message message{Kind::deadline, deadline};
    send(fd_, &message, sizeof message, 0);
}

void Guard::only_kill(Deadline deadline) const noexcept {
    const Message message{Kind::only_kill, deadline};
    send(fd_, &message, sizeof message, 0);
}

bool Guard::has_acted() noexcept {
    char byte = 0;
    if (recv(fd_, &byte, 1, 0) > 0)
        acted_ = true;
    return acted_;
}

} // namespace leasectl
