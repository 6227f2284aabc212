// What the work, the clock and the renewer know about a lease that is held.
// Invariant: a loss is final. The time counts from when the last successful request was sent.
#pragma once

#include "claim.hpp"

namespace pg_lease::detail {

class Tenure : public std::enable_shared_from_this<Tenure> {
public:
    Tenure(Claim its_claim, Log log, Instant granted, std::shared_ptr<Workers> workers)
        : claim(std::move(its_claim)), renew_at(granted + claim.times.between_renewals()),
          counted_from_(granted), log_(std::move(log)), workers_(std::move(workers)) {}

    const Claim claim;
    const std::thread::id taken_by = std::this_thread::get_id();
    std::atomic<Instant> renew_at;
    std::atomic<bool> is_over{false}; // on the server, so that nothing is left to renew or release
    std::atomic<bool> is_handing_over{false};

    bool is_of_this_process() const { return process_ == getpid(); }
    Instant deadline() const { return counted_from_.load() + claim.times.usable(); }
    Instant expiry() const { return counted_from_.load() + claim.times.ttl; }

    // Reads the clock, so that the answer is right even if all threads were stopped for a while.
    bool is_lost() {
        if (!is_of_this_process())
            return true;
        std::string why;
        {
            const std::lock_guard<std::mutex> guard(mutex_);
            if (!loss_.empty() || has_ended_)
                return true;
            if (now() < deadline())
                return false;
            why = trouble_.empty() ? "it could not be renewed in time" : trouble_;
        }
        note_loss(why);
        return true;
    }

    void check() {
        if (!is_lost())
            return;
        if (!is_of_this_process())
            throw Lost("the parent process holds " + claim.title);
        const std::lock_guard<std::mutex> guard(mutex_);
        const char *const why = is_handed_over_ ? ": it was handed over" : ": it was released";
        throw Lost(loss_.empty() ? "lost " + claim.title + why : loss_);
    }

    void sleep(Instant until) {
        for (check(); now() < until; check()) {
            std::unique_lock lock(mutex_);
            await(changed_, lock, std::min(until, deadline()), nullptr,
                  [this] { return has_ended_ || !loss_.empty(); });
        }
    }

    void on_lost(const std::function<void()> &call) {
        {
            const std::lock_guard guard(mutex_);
            if (has_ended_)
                return;
            listeners_.push_back(call);
        }
        tell();
    }

    // Starts the listeners after a loss. Returns false until all have begun, because the system
    // may have no thread for them.
    bool tell() {
        std::unique_lock lock(mutex_);
        for (; !loss_.empty() && submitted_ < listeners_.size(); submitted_++)
            workers_->submit([self = shared_from_this()] { self->call_listener(); });
        if (submitted_ == 0)
            return true;
        lock.unlock();
        workers_->staff();
        return false;
    }

    // Tells the work, and leaves a line for write_lines(). Only the release can find a loss after
    // the end of the work.
    void note_loss(const std::string &why, bool is_at_release = false) {
        std::unique_lock lock(mutex_);
        if (!loss_.empty() || (has_ended_ && !is_at_release))
            return;
        loss_ = "lost " + claim.title + ": " + why;
        lines_.push_back(loss_);
        has_lines_ = true;
        lock.unlock();
        changed_.notify_all();
        tell();
    }
    void lose(const std::string &why) {
        note_loss(why);
        write_lines();
    }

    bool has_loss() {
        const std::lock_guard<std::mutex> guard(mutex_);
        return !loss_.empty();
    }

    void note_renewal(Instant sent) {
        is_lost(); // a loss is final, also if no call has noticed it yet
        const std::lock_guard<std::mutex> guard(mutex_);
        counted_from_ = sent;
        trouble_.clear();
        renew_at = sent + claim.times.between_renewals();
    }

    // Ends the renewals without a loss. Returns false if the lease was lost before.
    bool note_hand_over() {
        const std::lock_guard<std::mutex> guard(mutex_);
        if (!loss_.empty())
            return false;
        is_handed_over_ = true;
        has_ended_ = true;
        is_over = true;
        changed_.notify_all();
        return true;
    }

    // A renewal has found the tenure ended. During a hand-over or a release, only the answer to
    // that call tells whether this is a loss.
    void note_refusal() {
        if (is_handing_over)
            return;
        note_loss("the server says that it is over");
        if (claim.is_single && has_loss())
            is_over = true;
    }

    void note_trouble(const std::string &why) {
        const std::lock_guard<std::mutex> guard(mutex_);
        trouble_ = why;
    }

    // Notes the end of the work, and waits for the listeners. Returns false if it was called
    // before.
    bool leave() {
        is_lost();
        tell();
        std::vector<std::function<void()>> unused;
        std::unique_lock lock(mutex_);
        if (std::exchange(is_left_, true))
            return false;
        has_ended_ = true;
        changed_.notify_all();
        const std::size_t own = listening_.count(std::this_thread::get_id());
        while (listening_.size() > own || (submitted_ > 0 && workers_->staff()))
            changed_.wait_for(lock, 100ms);
        unused.swap(listeners_);
        submitted_ = 0;
        return true;
    }

    void note_line(const std::string &line) {
        const std::lock_guard guard(mutex_);
        lines_.push_back(line);
        has_lines_ = true;
    }
    bool has_lines() const { return has_lines_.load(std::memory_order_relaxed); }
    // The log can block, so neither the clock nor the renewer calls this.
    void write_lines() {
        const std::lock_guard guard(log_mutex_);
        std::unique_lock lock(mutex_);
        const std::vector<std::string> lines = std::exchange(lines_, {});
        has_lines_ = false;
        lock.unlock();
        for (const std::string &line : lines)
            write_log(log_, line);
    }
    void say(const std::string &line) {
        note_line(line);
        write_lines();
    }
    // The application's function may refer to a scope that ends with the lease.
    void drop_log() {
        const std::lock_guard guard(log_mutex_);
        write_lines();
        log_ = nullptr;
    }

private:
    void call_listener() {
        std::unique_lock lock(mutex_);
        if (submitted_ == 0)
            return; // the work has ended while no thread could be had
        std::function<void()> call = std::move(listeners_.back());
        listeners_.pop_back();
        submitted_--;
        const auto place = listening_.insert(std::this_thread::get_id()).first;
        lock.unlock();
        std::exchange(call, nullptr)();
        lock.lock();
        listening_.erase(place);
        changed_.notify_all();
    }

    const pid_t process_ = getpid();
    std::atomic<Instant> counted_from_;
    std::atomic<bool> has_lines_{false};
    std::recursive_mutex log_mutex_;
    Log log_;
    const std::shared_ptr<Workers> workers_;

    std::mutex mutex_; // for all below
    std::condition_variable changed_;
    std::string trouble_;    // why the last renewal failed
    std::string loss_;       // empty: not lost
    bool has_ended_ = false; // the work has ended, or has handed the lease over
    bool is_handed_over_ = false;
    bool is_left_ = false;
    std::vector<std::function<void()>> listeners_;
    std::size_t submitted_ = 0;           // how many of the listeners wait for a worker
    std::set<std::thread::id> listening_; // the workers that run a listener
    std::vector<std::string> lines_;      // for the log
};

using Tenures = std::vector<std::shared_ptr<Tenure>>;

} // namespace pg_lease::detail
