// Delivers losses to on_lost listeners, warnings to logs, and events to on_event.
// Invariant: while a lease is held, start(), warn() and emit() only queue, so they cannot delay the
// clock or the renewer. Even the threads that deliver are started by another thread, starter_.
#pragma once

#include "background.hpp"
#include "claim.hpp"

namespace pg_lease::detail {

// Something that happened to a lease. The public name of this type is Leases::Event.
struct Event {
    // A lease has one "grant", any number of "renewal" events, and then one "release" or "loss".
    std::string kind;
    std::string name;
    std::int64_t token = 0;
    // For a grant, the time since the call, including the wait. For a loss, the time since the last
    // renewal or the grant. Otherwise, the duration of the statement.
    Duration latency = 0s;
};
using OnEvent = std::function<void(const Event &)>;

// Any thread may queue. Listeners run in workers, log functions in writer_, and on_event in
// deliverer_. mutex_ protects logs_ and queue_, and is not held while the application's code runs.
class Events : NonCopyable {
public:
    Events(const OnEvent &on_event, const std::atomic<int> &tenure_count)
        : on_event_(on_event), tenure_count_(tenure_count) {}
    ~Events() {
        drain();
        const std::lock_guard guard(mutex_);
        for (; queue_.size() > 1; queue_.pop_back())
            default_log->add("dropped", too_slow);
        default_log->write(never);
    }

    const std::shared_ptr<Log> default_log = std::make_shared<Log>(nullptr);
    const std::shared_ptr<Workers> workers = std::make_shared<Workers>();

    // Starts the thread of starter_, which then keeps running while a lease is held.
    void ensure_starter() { starter_.schedule(now() + thread_idle_timeout); }

    void start(std::function<void()> listener) {
        workers->submit(std::move(listener));
        starter_.schedule(now());
    }

    // Queues a warning. Further warnings on the same topic are counted rather than repeated.
    void warn(const std::shared_ptr<Log> &log, const std::string &topic, const std::string &line) {
        queue_line(log, topic, line);
        starter_.schedule(now());
    }

    void emit(const char *kind, const Claim &claim, Instant since) {
        if (!on_event_)
            return;
        const Duration latency = now() - since;
        for (const auto &[name, token] : claim.tokens())
            if (!enqueue({kind, name, token, latency}))
                warn(default_log, "dropped", too_slow);
    }

    // Waits until on_event has received all events, up to the close timeout.
    void drain() {
        std::unique_lock lock(mutex_);
        await(changed_, lock, now() + close_timeout, nullptr, [this] { return queue_.empty(); });
    }

private:
    static constexpr std::size_t max_events = 50'000;
    static constexpr const char *too_slow =
        "dropped an event, because on_event is too slow: avoid blocking in it";

    void queue_line(const std::shared_ptr<Log> &log, const std::string &topic,
                    const std::string &line) {
        log->add(topic, line);
        const std::lock_guard guard(mutex_);
        logs_.insert(log);
    }

    bool enqueue(Event event) {
        const std::lock_guard guard(mutex_);
        if (queue_.size() == max_events)
            return false;
        queue_.push_back(std::move(event));
        if (queue_.size() == 1)
            starter_.schedule(now() + event_delay);
        return true;
    }

    Instant start_threads() {
        workers->ensure_thread();
        const std::lock_guard guard(mutex_);
        if (!logs_.empty())
            writer_.schedule(now());
        if (!queue_.empty())
            deliverer_.schedule(now());
        if (workers->has_jobs()) // Starting a worker may have failed, so check again soon.
            return now() + thread_retry_delay;
        return tenure_count_ > 0 ? now() + thread_idle_timeout : never;
    }

    Instant write_lines() {
        Instant next = never;
        std::unique_lock lock(mutex_);
        for (const auto &log : std::exchange(logs_, {})) {
            lock.unlock();
            const Instant due = log->write();
            lock.lock();
            if (due != never)
                logs_.insert(log);
            next = std::min(next, due);
        }
        return next;
    }

    // An event stays in the queue until on_event has returned, so that drain() waits for it.
    Instant deliver() {
        std::unique_lock lock(mutex_);
        if (queue_.empty())
            return never;
        for (; !queue_.empty(); queue_.pop_front()) {
            const Event &event = queue_.front();
            lock.unlock();
            call(event);
            lock.lock();
        }
        changed_.notify_all();
        return now() + thread_idle_timeout; // This keeps the thread alive for the next events.
    }

    void call(const Event &event) {
        std::string reason = "unknown exception";
        try {
            return on_event_(event);
        } catch (const std::exception &error) {
            reason = error.what();
        } catch (...) {
        }
        queue_line(default_log, "on_event", "on_event failed: " + reason);
        writer_.schedule(now());
    }

    const OnEvent &on_event_;
    const std::atomic<int> &tenure_count_;
    std::mutex mutex_;
    std::condition_variable changed_;
    std::set<std::shared_ptr<Log>> logs_; // These logs have unwritten lines.
    std::deque<Event> queue_;
    Timer writer_{[this] { return write_lines(); }};
    Timer deliverer_{[this] { return deliver(); }};
    Timer starter_{[this] { return start_threads(); }};
};

} // namespace pg_lease::detail
