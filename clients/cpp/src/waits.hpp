// Orders the waiters of a process.
// Invariant: of the waiters for one name, only the first one talks to the server.
#pragma once

#include "threads.hpp"

#include <limits>
#include <map>

namespace pg_lease::detail {

class Waits {
public:
    explicit Waits(std::optional<int> limit)
        : connections(limit.value_or(std::numeric_limits<int>::max())) {}

    Queue connections; // admits a name to the server's queue

    // Returns the queue for these names, which lasts as long as it has a waiter.
    std::shared_ptr<Queue> queue_for(const std::set<std::string> &names) {
        const std::lock_guard guard(mutex_);
        const auto entry = queues_.try_emplace(names).first;
        entry->second.waiters++;
        return {&entry->second.queue, [this, entry](Queue *) {
                    const std::lock_guard leaving(mutex_);
                    if (--entry->second.waiters == 0)
                        queues_.erase(entry);
                }};
    }

private:
    struct Line {
        Queue queue{1};
        int waiters = 0;
    };

    std::mutex mutex_;
    std::map<std::set<std::string>, Line> queues_;
};

} // namespace pg_lease::detail
