// A fair semaphore for the threads of one process.
#pragma once

#include "signal.hpp"

#include <list>

namespace pg_lease::detail {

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
    class Turn : NonCopyable {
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

} // namespace pg_lease::detail
