// Keeps an attempt from being refused because it has overtaken this process's release of the lease,
// which it could do on another connection while batches overlap.
// Invariant: a release never waits here, and an attempt waits only for releases of its own name.
#pragma once

#include "claim.hpp"
#include "overlap.hpp"

namespace pg_lease::detail {

// The threads that acquire and release call this class. mutex_ protects names_ and its entries.
class Order {
public:
    explicit Order(const Overlap &overlap) : overlap_(overlap) {}

    // Calls `send`, and holds back attempts for the same name meanwhile.
    template <class Send> Response release(const Claim &claim, const Send &send) {
        if (!applies_to(claim))
            return send();
        const std::shared_ptr<Releasing> releases = watch(claim.name);
        std::unique_lock lock(mutex_);
        releases->begun++;
        lock.unlock();
        const Finally wake_attempts([&] {
            const std::lock_guard guard(mutex_);
            releases->ended++;
            releases->changed.notify_all();
        });
        return send();
    }

    // Calls `send` after any release of the name. A thread that a job wakes as its last step can
    // get here before the job's release, so a refused attempt is repeated once if a release was
    // running at the same time.
    template <class Send> Response attempt(const Claim &claim, const Send &send) {
        if (!applies_to(claim))
            return send();
        const std::shared_ptr<Releasing> releases = watch(claim.name);
        const std::uint64_t ended = await_end(*releases);
        Response response = send();
        const bool is_refused = response.is_ok() && response.value.empty();
        if (!is_refused || count_begun(*releases) == ended)
            return response;
        await_end(*releases);
        return send();
    }

private:
    // Counts the releases of one name for as long as some call watches them.
    struct Releasing {
        int watchers = 0;
        std::uint64_t begun = 0;
        std::uint64_t ended = 0;
        std::condition_variable changed;
    };

    // A list of names never joins a batch, so overlap does not affect it.
    bool applies_to(const Claim &claim) const { return claim.is_single && overlap_.is_slow(); }

    std::shared_ptr<Releasing> watch(const std::string &name) {
        std::unique_lock lock(mutex_);
        const auto entry = names_.try_emplace(name).first;
        entry->second.watchers++;
        lock.unlock();
        return {&entry->second, [this, entry](Releasing *releases) {
                    const std::lock_guard guard(mutex_);
                    if (--releases->watchers == 0)
                        names_.erase(entry);
                }};
    }

    // Waits until the releases have ended or are late, and returns how many have ended.
    std::uint64_t await_end(Releasing &releases) {
        std::unique_lock lock(mutex_);
        await(releases.changed, lock, now() + slow_batch_delay, nullptr,
              [&] { return releases.ended == releases.begun; });
        return releases.ended;
    }

    std::uint64_t count_begun(const Releasing &releases) {
        const std::lock_guard guard(mutex_);
        return releases.begun;
    }

    const Overlap &overlap_;
    std::mutex mutex_;
    std::map<std::string, Releasing> names_;
};

} // namespace pg_lease::detail
