// Tracks work of the application's threads that close() waits for.
#pragma once

#include "signal.hpp"

namespace pg_lease::detail {

// Any thread may use it, and mutex_ protects threads_.
class InProgress {
public:
    // The work of this thread lasts as long as the entry.
    class Entry : NonCopyable {
    public:
        explicit Entry(InProgress &all) : all_(all) {
            const std::lock_guard guard(all_.mutex_);
            position_ = all_.threads_.insert(this_thread_number());
        }
        ~Entry() {
            const std::lock_guard guard(all_.mutex_);
            all_.threads_.erase(position_);
            all_.changed_.notify_all();
        }

    private:
        InProgress &all_;
        std::multiset<std::uint64_t>::iterator position_;
    };

    // Waits for the work of all other threads. That of the caller cannot finish meanwhile.
    void drain(Duration timeout) {
        std::unique_lock lock(mutex_);
        await(changed_, lock, now() + timeout, nullptr,
              [this] { return threads_.size() == threads_.count(this_thread_number()); });
    }

private:
    std::mutex mutex_;
    std::condition_variable changed_;
    std::multiset<std::uint64_t> threads_;
};

} // namespace pg_lease::detail
