// Lets a batch overlap the previous one if the server is slow to respond, and opens connections for
// that while the server has plenty to spare.
// Invariant: no call waits for such a connect, or learns that it has failed.
#pragma once

#include "connections.hpp"

namespace pg_lease::detail {

// The senders of batches call this class, and thread_ opens one connection at a time. mutex_
// protects the fields below it.
class Overlap : NonCopyable {
public:
    explicit Overlap(Connections &connections) : connections_(connections) {}
    // Waits for the thread, because the connect function may refer to the application's variables.
    ~Overlap() {
        if (thread_.joinable())
            thread_.join();
    }

    // Takes note of the response time of a statement with that many calls. The time counts per
    // call, because a nearby server under load also needs milliseconds for a large batch.
    void measure(const Response &response, std::size_t calls) {
        if (!response.is_ok())
            return;
        const Duration time = now() - response.sent;
        const bool is_fast = time < static_cast<int>(calls) * fast_call_time;
        slow_time_ = is_fast ? 0s : slow_time_.load() + time;
    }

    bool is_slow() const { return slow_time_.load() >= fast_call_window; }

    // Returns a session on which a batch can go immediately, or null if the batch should wait.
    std::shared_ptr<Session> spare_for(const Request &request) {
        if (!is_slow() || request.is_poll || time_left(request.until, request.interrupt) <= 0s)
            return nullptr;
        auto spare = is_allowed_ ? connections_.take_spare(Use::overlap) : nullptr;
        lacks_spare_ = spare == nullptr;
        return spare;
    }

    // Starts to open a connection if a batch has found no spare one. Call it when a statement has
    // just freed its session, because the check of the server's limits needs that.
    void grow_if_needed() {
        if (!lacks_spare_.exchange(false))
            return;
        const std::lock_guard guard(mutex_);
        if (now() < paused_until_ || (is_allowed_ && !connections_.may_add_spare()))
            return;
        std::shared_ptr<Session> session = connections_.take_spare(Use::limit_check);
        if (!session)
            return;
        if (thread_.joinable())
            thread_.join();
        // exit() frees the state of OpenSSL, which would crash a thread that is connecting.
        const auto delay = std::make_shared<ExitDelay<Overlap>>();
        thread_ = start_thread([this, session = std::move(session), delay]() mutable {
            const Finally without_exceptions([&] { grow(std::move(session)); });
        });
        paused_until_ = never;
    }

private:
    void grow(std::shared_ptr<Session> session) {
        const Request request(Use::overlap, Timeouts(Options()), after(overlap_connect_timeout));
        const Response check =
            session->check_spare_connections(max_usage_for_overlap, request.until, nullptr);
        session.reset();
        is_allowed_ = check.is_true();
        const bool may_continue =
            is_allowed_ && connections_.add_spare(request, check.server->role);
        const std::lock_guard guard(mutex_);
        paused_until_ = may_continue ? 0s : now() + overlap_retry_interval;
    }

    Connections &connections_;
    // The statements since the last fast one took about this long. Idle time does not count, or a
    // burst on a nearby server would start with overlap, whose small batches never look fast.
    std::atomic<Duration> slow_time_{0s};
    // The server had spare slots at the last check. Even overlap on an idle session needs that,
    // because the next call may have to open another one.
    std::atomic<bool> is_allowed_{false};
    std::atomic<bool> lacks_spare_{false};
    std::mutex mutex_;
    Instant paused_until_ = 0s; // It is `never` while thread_ is at work.
    std::thread thread_;
};

} // namespace pg_lease::detail
