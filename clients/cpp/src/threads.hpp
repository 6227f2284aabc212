// What the parts need to wait and to work in the background.
// Invariant: only a Signal needs file descriptors, and only when it is made.
#pragma once

#include "timeouts.hpp"

#include <atomic>
#include <cerrno>
#include <condition_variable>
#include <csignal>
#include <deque>
#include <list>
#include <memory>
#include <mutex>
#include <system_error>
#include <thread>
#include <utility>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <unistd.h>

namespace pg_lease::detail {

// Puts off a pthread_cancel() of this thread until the end of the scope.
class Uninterrupted {
public:
    Uninterrupted() { pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &before_); }
    ~Uninterrupted() { pthread_setcancelstate(before_, &before_); }
    Uninterrupted(const Uninterrupted &) = delete;
    Uninterrupted &operator=(const Uninterrupted &) = delete;

private:
    int before_ = 0;
};

// Calls a function at the end of the scope.
template <class Function> class Finally {
public:
    explicit Finally(Function function) : function_(std::move(function)) {}
    ~Finally() {
        const Uninterrupted destructor;
        try {
            function_();
        } catch (const std::exception &) { // without memory or threads: a lease expires by itself
        }
    }
    Finally(const Finally &) = delete;
    Finally &operator=(const Finally &) = delete;

private:
    Function function_;
};

// Ends the waits of other threads. A signal handler may call give().
class Signal {
public:
    Signal() {
        if (pipe(ends_) != 0)
            throw std::system_error(errno, std::generic_category(), "could not create a pipe");
        for (const int end : ends_) {
            fcntl(end, F_SETFD, FD_CLOEXEC);
            fcntl(end, F_SETFL, O_NONBLOCK);
        }
    }
    ~Signal() {
        const Uninterrupted destructor;
        for (const int end : ends_)
            close(end);
    }
    Signal(const Signal &) = delete;
    Signal &operator=(const Signal &) = delete;

    void give() noexcept {
        if (!is_given())
            given_at_ = now();
        wake();
    }
    bool is_given() const noexcept { return given_at() != never; }
    Instant given_at() const noexcept { return given_at_; }
    int fd() const noexcept { return ends_[0]; } // readable when the signal is given

    // Lets the waits end by that time, as if it were their own limit, until relax().
    void hurry(Instant time) noexcept {
        if (time < limit()) {
            limit_ = time;
            wake();
        }
    }
    void relax() noexcept { limit_ = never; }
    Instant limit() const noexcept { return limit_; }

    // Reads the bytes of hurry(), and those of a forked child, which shares the pipe.
    void drain() const {
        char byte = 0;
        while (!is_given() && read(ends_[0], &byte, 1) > 0) {
        }
    }

private:
    void wake() const noexcept {
        const int error = errno;
        if (write(ends_[1], "", 1) < 0) // the pipe is full, and so readable
            errno = error;
    }

    int ends_[2] = {-1, -1};
    std::atomic<Instant> given_at_{never};
    std::atomic<Instant> limit_{never};
};

// Returns how long a wait may still take.
inline Duration time_left(Instant until, const Signal *interrupt) {
    if (interrupt == nullptr)
        return until - now();
    return interrupt->is_given() ? 0s : std::min(until, interrupt->limit()) - now();
}

// Waits until the descriptor is readable; -1 never is. Returns false at `until`, or at the signal.
inline bool wait_for(int fd, Instant until, const Signal *interrupt) {
    for (;;) {
        const Duration left = time_left(until, interrupt);
        if (left <= 0s)
            return false;
        pollfd fds[] = {{fd, POLLIN, 0}, {interrupt != nullptr ? interrupt->fd() : -1, POLLIN, 0}};
        // Timers stand still while the machine is suspended. So no single wait is long.
        const auto pause =
            std::chrono::ceil<std::chrono::milliseconds>(std::min<Duration>(left, 1s));
        poll(fds, 2, static_cast<int>(pause.count()));
        if (fds[0].revents != 0)
            return true;
        if (interrupt != nullptr && fds[1].revents != 0)
            interrupt->drain();
    }
}

// Answers as getpid(), which would be ten system calls for each lease.
inline pid_t this_process() {
    static std::atomic<pid_t> known{getpid()};
    static const bool follows_forks =
        pthread_atfork(nullptr, nullptr, [] { known = getpid(); }) == 0;
    return follows_forks ? known.load() : getpid();
}

// Unlike its ID, the number of a thread that has ended goes to no other.
inline std::uint64_t this_thread_number() {
    static std::atomic<std::uint64_t> count{0};
    thread_local const std::uint64_t number = count++;
    return number;
}

// Starts a thread that handles no signals, so that the application's own threads do.
inline std::thread start_thread(std::function<void()> work) {
    sigset_t all;
    sigset_t before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    const Finally unblock([&] { pthread_sigmask(SIG_SETMASK, &before, nullptr); });
    return std::thread(std::move(work));
}

// Runs work that may block, in a detached thread. Returns false if the system has no thread left.
inline bool run_apart(std::function<void()> work) {
    try {
        start_thread(std::move(work)).detach();
        return true;
    } catch (const std::system_error &) {
        return false;
    }
}

// Waits until the condition is true. Returns false at `until`, or soon after the signal.
template <class Condition>
bool await(std::condition_variable &changed, std::unique_lock<std::mutex> &lock, Instant until,
           const Signal *interrupt, const Condition &condition) {
    while (!condition()) {
        const Duration left = time_left(until, interrupt);
        if (left <= 0s)
            return false;
        pthread_testcancel();
        const Uninterrupted because_the_wait_is_noexcept;
        changed.wait_for(lock, std::min<Duration>(left, interrupt != nullptr ? 100ms : 1s));
    }
    return true;
}

// Runs jobs that may block. No job waits for another one, but many short ones share a few threads.
class Workers : public std::enable_shared_from_this<Workers> {
public:
    // Call staff() afterwards.
    void submit(std::function<void()> job) {
        const std::lock_guard guard(mutex_);
        jobs_.push_back(std::move(job));
        changed_.notify_one();
    }

    bool has_jobs() {
        const std::lock_guard guard(mutex_);
        return !jobs_.empty();
    }

    // Starts a thread if a job waits and none is free. Returns false if the system has none left.
    bool staff() {
        std::unique_lock lock(mutex_);
        if (jobs_.empty() || free_ > 0)
            return true;
        free_++;
        lock.unlock();
        if (run_apart([self = shared_from_this()] { self->work(); }))
            return true;
        lock.lock();
        free_--;
        return false;
    }

private:
    void work() {
        std::unique_lock lock(mutex_);
        while (await(changed_, lock, now() + 100ms, nullptr, [this] { return !jobs_.empty(); })) {
            std::function<void()> job = std::move(jobs_.front());
            jobs_.pop_front();
            free_--;
            lock.unlock();
            staff();
            std::exchange(job, nullptr)();
            lock.lock();
            free_++;
        }
        free_--;
    }

    std::mutex mutex_;
    std::condition_variable changed_;
    std::deque<std::function<void()>> jobs_;
    int free_ = 0; // threads that start, or wait for a job
};

// Admits a limited number of threads, in the order of their arrival.
class Queue {
public:
    explicit Queue(int size = 1) : size_(size) {}

    // Sets the limit to the number of admitted threads plus `change`, but not below `least`.
    void resize(int least, int change) {
        const std::lock_guard guard(mutex_);
        size_ = std::max(least, admitted_ + change);
        admit();
    }
    // Gives up the places that are free, but not below `least`.
    void shrink(int least) {
        const std::lock_guard guard(mutex_);
        size_ = std::max(least, std::min(size_, admitted_));
    }

    // A place in the queue, and later the admission
    class Turn {
    public:
        explicit Turn(Queue &queue) : queue_(queue) {
            const std::lock_guard guard(queue_.mutex_);
            place_ = queue_.waiting_.insert(queue_.waiting_.end(), this);
            queue_.admit();
        }
        ~Turn() {
            const std::lock_guard guard(queue_.mutex_);
            if (has_come_)
                queue_.admitted_--;
            else
                queue_.waiting_.erase(place_);
            queue_.admit();
        }
        Turn(const Turn &) = delete;
        Turn &operator=(const Turn &) = delete;

        bool has_come() const { return has_come_; }
        bool has_last_place() const { return has_come_ && is_last_; }
        bool comes(Instant until, const Signal *interrupt) {
            std::unique_lock lock(queue_.mutex_);
            return await(changed_, lock, until, interrupt, [this] { return has_come(); });
        }

    private:
        friend class Queue;
        Queue &queue_;
        std::list<Turn *>::iterator place_;
        std::condition_variable changed_;
        bool is_last_ = false;
        std::atomic<bool> has_come_{false};
    };

private:
    void admit() {
        for (; admitted_ < size_ && !waiting_.empty(); waiting_.pop_front()) {
            admitted_++;
            waiting_.front()->is_last_ = admitted_ == size_;
            waiting_.front()->has_come_ = true;
            waiting_.front()->changed_.notify_one();
        }
    }

    std::mutex mutex_;
    int size_;
    int admitted_ = 0;
    std::list<Turn *> waiting_;
};

// Calls a step, which returns the time of the next one. Has a thread only while a step is planned.
// No error ends it.
class Timer {
public:
    explicit Timer(std::function<Instant()> step) : step_(std::move(step)) {}
    ~Timer() {
        {
            const std::lock_guard guard(mutex_);
            is_over_ = true;
        }
        changed_.notify_one();
        if (thread_.get_id() == std::this_thread::get_id())
            thread_.detach(); // the step has called exit()
        if (thread_.joinable())
            thread_.join();
    }
    Timer(const Timer &) = delete;
    Timer &operator=(const Timer &) = delete;

    // Plans a step for that time at the latest.
    void plan(Instant time) {
        if (time == never)
            return;
        const std::lock_guard guard(mutex_);
        if (!is_running_) {
            if (thread_.joinable())
                thread_.join();
            thread_ = start_thread([this] { run(); });
            is_running_ = true;
        }
        if (time < next_) {
            next_ = time;
            changed_.notify_one();
        }
    }

private:
    void run() {
        std::unique_lock lock(mutex_);
        while (!is_over_ && next_ != never) {
            const Instant planned = next_;
            if (await(changed_, lock, planned, nullptr,
                      [&] { return is_over_ || next_ != planned; }))
                continue;
            next_ = never;
            lock.unlock();
            const Instant wanted = step();
            lock.lock();
            next_ = std::min(next_, wanted);
        }
        is_running_ = false;
    }
    Instant step() const {
        try {
            return step_();
        } catch (const std::exception &) { // for example without memory
            return now() + 100ms;
        }
    }

    const std::function<Instant()> step_;
    std::mutex mutex_;
    std::condition_variable changed_;
    Instant next_ = never;
    bool is_running_ = false;
    bool is_over_ = false;
    std::thread thread_;
};

} // namespace pg_lease::detail
