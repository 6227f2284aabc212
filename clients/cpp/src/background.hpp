// Runs functions in background threads, which exit when they have nothing to do.
#pragma once

#include "signal.hpp"

#include <deque>

namespace pg_lease::detail {

// Runs the application's on_lost listeners, which may block. No job waits for another, but short
// jobs share threads. Any thread may call it, and mutex_ protects all fields.
class Workers : public std::enable_shared_from_this<Workers> {
public:
    // Queues a job without starting a thread. Call ensure_thread() afterwards.
    void submit(std::function<void()> job) {
        const std::lock_guard guard(mutex_);
        jobs_.push_back(std::move(job));
        changed_.notify_one();
    }

    bool has_jobs() {
        const std::lock_guard guard(mutex_);
        return !jobs_.empty();
    }

    // Starts a thread if a job is queued and no thread is free. Returns false if that fails.
    bool ensure_thread() {
        std::unique_lock lock(mutex_);
        if (jobs_.empty() || free_ > 0)
            return true;
        free_++;
        lock.unlock();
        if (run_detached([self = shared_from_this()] { self->run_jobs(); }))
            return true;
        lock.lock();
        free_--;
        return false;
    }

private:
    void run_jobs() {
        std::unique_lock lock(mutex_);
        while (await(changed_, lock, now() + worker_idle_timeout, nullptr,
                     [this] { return !jobs_.empty(); })) {
            std::function<void()> job = std::move(jobs_.front());
            jobs_.pop_front();
            free_--;
            lock.unlock();
            ensure_thread();
            std::exchange(job, nullptr)();
            lock.lock();
            free_++;
        }
        free_--;
    }

    std::mutex mutex_;
    std::condition_variable changed_;
    std::deque<std::function<void()>> jobs_;
    int free_ = 0; // This many threads are starting or waiting for a job.
};

// Calls a step function in a background thread. The step returns when it wants to run again, and is
// retried if it throws. The thread exists only while a step is scheduled. Any thread may call
// schedule(). mutex_ protects the fields below it, and is not held during a step.
class Timer : NonCopyable {
public:
    explicit Timer(std::function<Instant()> step) : step_(std::move(step)) {}
    ~Timer() {
        std::unique_lock lock(mutex_);
        is_stopping_ = true;
        lock.unlock();
        changed_.notify_one();
        if (thread_.get_id() == std::this_thread::get_id())
            thread_.detach(); // The step has called exit().
        if (thread_.joinable())
            thread_.join();
    }

    // Makes sure that a step runs no later than that time.
    void schedule(Instant time) {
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
        while (!is_stopping_ && next_ != never) {
            const Instant scheduled = next_;
            if (await(changed_, lock, scheduled, nullptr,
                      [&] { return is_stopping_ || next_ != scheduled; }))
                continue;
            next_ = never;
            lock.unlock();
            const Instant requested = step();
            lock.lock();
            next_ = std::min(next_, requested);
        }
        is_running_ = false;
    }
    Instant step() const {
        try {
            return step_();
        } catch (const std::exception &) { // Memory may have run out, for example.
            return now() + resource_retry_delay;
        }
    }

    const std::function<Instant()> step_;
    std::mutex mutex_;
    std::condition_variable changed_;
    Instant next_ = never;
    bool is_running_ = false;
    bool is_stopping_ = false;
    std::thread thread_;
};

} // namespace pg_lease::detail
