// Orders the waiters of a process.
// Invariant: of the waiters for one name, only the first one talks to the server.
#pragma once

#include "calls.hpp"
#include "claim.hpp"

#include <limits>

namespace pg_lease::detail {

class Waits {
public:
    Waits(Calls &calls, std::optional<int> limit)
        : connections(limit.value_or(std::numeric_limits<int>::max())), calls_(calls) {}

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

    // Tries a single lease within 0.1 s, in one statement with those of other threads. The thread
    // that comes first sends it.
    Answer try_with_others(const Claim &claim, const Signal &stop) {
        std::unique_lock lock(mutex_);
        if (!round_ || round_->names.size() == 250)
            round_ = std::make_shared<Round>();
        const std::shared_ptr<Round> round = round_;
        const std::size_t place = round->names.size();
        round->names.push_back(claim.name);
        round->owners.push_back(claim.owner);
        round->ttls.push_back(interval(claim.times.ttl));
        if (place == 0) {
            await(round->changed, lock, now() + 100ms, &stop, [] { return false; });
            if (round_ == round)
                round_.reset();
            lock.unlock();
            Answer answer = send(*round, claim.times);
            lock.lock();
            round->answer = std::move(answer);
            round->changed.notify_all();
        }
        round->changed.wait(lock, [&] { return round->answer.has_value(); });
        if (!round->answer->is_result())
            return *round->answer;
        return {Answer::Kind::result, round->answer->cells.at(place), "", ""};
    }

private:
    struct Line {
        Queue queue{1};
        int waiters = 0;
    };
    struct Round {
        std::vector<std::string> names;
        std::vector<std::string> owners;
        std::vector<std::string> ttls;
        std::optional<Answer> answer;
        std::condition_variable changed;
    };

    Answer send(const Round &round, const Times &times) {
        try {
            return calls_.ask(try_each_statement,
                              {array_of(round.names), array_of(round.owners), array_of(round.ttls)},
                              times, now() + times.call_limit());
        } catch (const std::exception &error) { // the other threads need an answer
            return no_answer(error.what());
        }
    }

    Calls &calls_;
    std::mutex mutex_;
    std::map<std::set<std::string>, Line> queues_;
    std::shared_ptr<Round> round_; // not sent yet
};

} // namespace pg_lease::detail
