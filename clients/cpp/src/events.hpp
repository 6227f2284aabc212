// Passes on to the application what happens: losses to listeners, lines to logs, events to
// on_event. Invariant: while a lease is held, start(), note() and emit() only queue. The herald
// starts threads.
#pragma once

#include "background.hpp"
#include "claim.hpp"

namespace pg_lease::detail {

// Applications know it as Leases::Event.
struct Event {
    std::string kind; // "grant" and each "renewal", then "release" or "loss"
    std::string name;
    std::int64_t token = 0;
    // Of a grant: since the call, with the wait. Of a loss: since the last renewal or the grant.
    // Otherwise: of the statement.
    Duration latency = 0s;
};
using OnEvent = std::function<void(const Event &)>;

class Events : NonCopyable {
public:
    explicit Events(const OnEvent &on_event) : on_event_(on_event) {}
    ~Events() {
        drain();
        const std::lock_guard guard(mutex_);
        for (; queue_.size() > 1; queue_.pop_back())
            default_log->add("dropped", too_slow);
        default_log->write(never);
    }

    const std::shared_ptr<Log> default_log = std::make_shared<Log>(nullptr);
    const std::shared_ptr<Workers> workers = std::make_shared<Workers>();

    void count_tenures(int change) {
        tenures_ += change;
        if (change > 0)
            starter_.schedule(now() + 1s);
    }

    void start(std::function<void()> listener) {
        workers->submit(std::move(listener));
        starter_.schedule(now());
    }

    // Lines of one topic are counted rather than repeated.
    void warn(const std::shared_ptr<Log> &log, const std::string &topic, const std::string &line) {
        queue_line(log, topic, line);
        starter_.schedule(now());
    }
    // For threads of the application that hold nothing yet, and so may wait for the log.
    void warn_now(const std::shared_ptr<Log> &log, const std::string &topic,
                  const std::string &line) {
        warn(log, topic, line);
        log->write();
    }

    void emit(const char *kind, const Claim &claim, Instant since) {
        if (!on_event_)
            return;
        const Duration latency = now() - since;
        for (const auto &[name, token] : claim.tokens())
            if (!enqueue({kind, name, token, latency}))
                warn(default_log, "dropped", too_slow);
    }

    // Waits up to five seconds for on_event.
    void drain() {
        std::unique_lock lock(mutex_);
        await(changed_, lock, now() + close_timeout, nullptr, [this] { return queue_.empty(); });
    }

private:
    static constexpr std::size_t max_events = 50'000;
    static constexpr const char *too_slow = "dropped an event, because on_event is too slow";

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
            starter_.schedule(now() +
                              10ms); // a wake-up for each event would cost more than the event
        return true;
    }

    Instant start_threads() {
        workers->ensure_thread();
        const std::lock_guard guard(mutex_);
        if (!logs_.empty())
            writer_.schedule(now());
        if (!queue_.empty())
            deliverer_.schedule(now());
        if (workers->has_jobs()) // the system may have no thread for them yet
            return now() + 5ms;
        return tenures_ > 0 ? now() + 1s : never;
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

    // An event stays in the queue until its call has returned.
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
        return now() + 1s; // keeps the thread for the next events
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
    std::atomic<int> tenures_{0};
    std::mutex mutex_;
    std::condition_variable changed_;
    std::set<std::shared_ptr<Log>> logs_; // that have lines
    std::deque<Event> queue_;
    Timer writer_{[this] { return write_lines(); }};
    Timer deliverer_{[this] { return deliver(); }};
    Timer starter_{[this] { return start_threads(); }};
};

} // namespace pg_lease::detail
