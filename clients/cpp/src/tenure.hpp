// What the work, the clock and the renewer know about a lease that is held.
// Invariant: a loss is final. The time counts from when the last successful request was sent.
#pragma once

#include "events.hpp"

namespace pg_lease::detail {

class Tenure : public std::enable_shared_from_this<Tenure> {
public:
    Tenure(Claim its_claim, Instant granted, Events &events)
        : claim(std::move(its_claim)), renew_at(granted + claim.times.renewal_interval()),
          counted_from_(granted), events_(events) {}

    const Claim claim;
    const std::uint64_t taken_by = this_thread_number();
    std::atomic<Instant> renew_at;
    std::atomic<bool> is_over{false}; // on the server, so that nothing is left to renew or release
    std::atomic<std::uint64_t> fenced_transaction{0}; // the last one of fence() or finish()
    std::atomic<bool> is_handing_over{false};
    std::atomic<bool> is_released{false}; // or its release has begun

    bool is_of_this_process() const { return process_ == this_process(); }
    Instant deadline() const { return expiry() - claim.times.margin() - claim.times.grace; }
    Instant expiry() const { return counted_from_.load() + claim.times.ttl; }

    // Reads the clock, so that the answer is right even if all threads were stopped for a while.
    bool is_lost() {
        if (!is_of_this_process())
            return true;
        const std::lock_guard guard(mutex_);
        if (!has_ended_ && loss_.empty() && now() >= deadline())
            mark_lost(trouble_.empty() ? "it could not be renewed in time" : trouble_);
        return has_ended_ || !loss_.empty();
    }

    void check() {
        if (!is_lost())
            return;
        if (!is_of_this_process())
            throw Lost("the parent process holds " + claim.title);
        const std::lock_guard guard(mutex_);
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
        const std::lock_guard guard(mutex_);
        if (has_ended_)
            return;
        listeners_.push_back(call);
        if (!loss_.empty())
            start_listeners();
    }

    // Tells the work, unless that has ended. Waits for nothing.
    void note_loss(const std::string &why) {
        const std::lock_guard guard(mutex_);
        if (!has_ended_ && loss_.empty())
            mark_lost(why);
    }
    // For threads of the application, which may wait for the log.
    void lose(const std::string &why) {
        note_loss(why);
        if (is_of_this_process())
            claim.log->write();
    }
    // Only the record of a run and the release can find a loss after the end of the work.
    void note_late_loss(const std::string &why) {
        const std::lock_guard guard(mutex_);
        if (loss_.empty() && !is_handed_over_)
            mark_lost(why);
    }

    bool has_loss() {
        const std::lock_guard guard(mutex_);
        return !loss_.empty();
    }

    void note_renewal(Instant sent) {
        is_lost(); // a loss is final, also if no call has noticed it yet
        const std::lock_guard guard(mutex_);
        counted_from_ = sent;
        trouble_.clear();
        if (loss_.empty() && !is_handed_over_ && !is_released)
            events_.emit("renewal", claim, sent);
    }

    // Ends the renewals without a loss. Returns false if the lease was lost before.
    bool note_hand_over(Instant sent) {
        const std::lock_guard guard(mutex_);
        if (!loss_.empty())
            return false;
        is_handed_over_ = true;
        has_ended_ = true;
        is_over = true;
        changed_.notify_all();
        events_.emit("release", claim, sent);
        return true;
    }

    // A renewal has found the tenure ended. During a hand-over or a release, only the answer to
    // that call tells whether this is a loss.
    void note_refusal(const std::string &role) {
        if (is_handing_over)
            return;
        note_loss("the server says that it is over" + claim.about_role(role));
        if (claim.is_single && has_loss())
            is_over = true;
    }

    void note_trouble(const std::string &why) {
        const std::lock_guard guard(mutex_);
        trouble_ = why;
    }

    // Waits for the listeners. Renewals go on. Returns false if the lease was lost before.
    bool end_work() {
        is_lost();
        std::vector<std::function<void()>> unused;
        std::unique_lock lock(mutex_);
        has_ended_ = true;
        changed_.notify_all();
        const std::size_t own = listening_.count(std::this_thread::get_id());
        while (listening_.size() > own || (submitted_ > 0 && events_.workers->staff()))
            changed_.wait_for(lock, 100ms);
        unused.swap(listeners_);
        submitted_ = 0;
        return loss_.empty();
    }

private:
    void mark_lost(const std::string &why) {
        loss_ = "lost " + claim.title + ": " + why;
        changed_.notify_all();
        start_listeners();
        events_.note(claim.log, "loss", loss_);
        events_.emit("loss", claim, counted_from_);
    }

    void start_listeners() {
        for (; submitted_ < listeners_.size(); submitted_++)
            events_.start([self = shared_from_this()] { self->call_listener(); });
    }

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

    const pid_t process_ = this_process();
    std::atomic<Instant> counted_from_;
    Events &events_;

    std::mutex mutex_; // for all below
    std::condition_variable changed_;
    std::string trouble_;    // why the last renewal failed
    std::string loss_;       // empty: not lost
    bool has_ended_ = false; // the work has ended, or has handed the lease over
    bool is_handed_over_ = false;
    std::vector<std::function<void()>> listeners_;
    std::size_t submitted_ = 0;           // how many of the listeners wait for a worker
    std::set<std::thread::id> listening_; // the workers that run a listener
};

using Tenures = std::vector<std::shared_ptr<Tenure>>;

} // namespace pg_lease::detail
