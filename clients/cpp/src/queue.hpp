// A fair semaphore for the threads of one process.
#pragma once

#include "signal.hpp"

#include <list>

namespace pg_lease::detail {

// Admits a limited number of threads in the order of their arrival. Any thread may call it, and
// mutex_ protects the queue and its slots.
class Queue {
public:
    explicit Queue(int size = 1) : size_(size) {}

    // Sets the limit to the number of admitted threads plus `change`, but at least to `minimum`.
    void resize(int minimum, int change) {
        const std::lock_guard guard(mutex_);
        size_ = std::max(minimum, admitted_ + change);
        admit();
    }
    // Lowers the limit to the number of admitted threads, but not below `minimum`.
    void shrink(int minimum) {
        const std::lock_guard guard(mutex_);
        size_ = std::max(minimum, std::min(size_, admitted_));
    }

    int free_slots() {
        const std::lock_guard guard(mutex_);
        return size_ - admitted_;
    }

    // A position in the queue that turns into a slot on admission. The destructor gives up either.
    class Slot : NonCopyable {
    public:
        explicit Slot(Queue &queue) : queue_(queue) {
            const std::lock_guard guard(queue_.mutex_);
            position_ = queue_.waiting_.insert(queue_.waiting_.end(), this);
            queue_.admit();
        }
        ~Slot() {
            const std::lock_guard guard(queue_.mutex_);
            if (is_admitted_)
                queue_.admitted_--;
            else
                queue_.waiting_.erase(position_);
            queue_.admit();
        }

        bool is_admitted() const { return is_admitted_; }
        // Returns whether this thread took the last free slot.
        bool is_last() const { return is_admitted_ && is_last_; }
        bool wait(Instant until, const Signal *interrupt) {
            std::unique_lock lock(queue_.mutex_);
            return await(changed_, lock, until, interrupt, [this] { return is_admitted(); });
        }

    private:
        friend class Queue;
        Queue &queue_;
        std::list<Slot *>::iterator position_;
        std::condition_variable changed_;
        bool is_last_ = false;
        std::atomic<bool> is_admitted_{false};
    };

private:
    void admit() {
        for (; admitted_ < size_ && !waiting_.empty(); waiting_.pop_front()) {
            admitted_++;
            waiting_.front()->is_last_ = admitted_ == size_;
            waiting_.front()->is_admitted_ = true;
            waiting_.front()->changed_.notify_one();
        }
    }

    std::mutex mutex_;
    int size_;
    int admitted_ = 0;
    std::list<Slot *> waiting_;
};

} // namespace pg_lease::detail
