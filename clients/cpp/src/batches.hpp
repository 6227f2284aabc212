// Sends the tries and releases that arrive during a statement as the next one, with one commit.
// Invariant: a call gets the answer that it would have got alone, or it then asks alone. The caller
// with the longest time limit sends the batch, and only a release leaves it before its answer.
#pragma once

#include "claim.hpp"
#include "connections.hpp"

namespace pg_lease::detail {

class Batches {
public:
    enum class Kind { take, release };

    static constexpr std::size_t largest = 64; // a transaction's usual share of the lock table

    explicit Batches(Connections &connections) : connections_(connections) {}

    // Answers as `alone` does. A try waits for the demand's patience, and a release until its end.
    // Repeat a call that is in doubt without this class: the batch may fail again.
    Answer ask(Kind kind, const Claim &claim, const Demand &demand,
               const Connections::Talk &alone) {
        if (claim.is_single && now() >= singly_until_.load()) {
            const Uninterrupted others_need_their_answers;
            if (auto answer = take_part(call_for(kind, claim, demand), demand, alone))
                return std::move(*answer);
        }
        return connections_.with(demand, alone);
    }

    // Sends releases of single leases as a batch of their own, and returns their answers in order.
    // A lease that a transaction uses gets 55P03. Returns none if each release has to ask alone.
    std::vector<Answer> release_each(const std::vector<const Claim *> &claims,
                                     const Demand &demand) {
        if (claims.size() < 2 || now() < singly_until_.load())
            return {};
        Batch batch;
        for (const Claim *const claim : claims)
            batch.calls.push_back(call_for(Kind::release, *claim, demand));
        batch.sender = &batch.calls.front();
        bool is_refused = false;
        const Answer failure = connections_.with(demand, [&](Session &session) {
            is_refused = !ask_for_all(session, batch, demand);
            return Answer();
        });
        if (is_refused)
            return {};
        const Answer unanswered = failure.is_result() ? locked("a transaction uses it") : failure;
        std::vector<Answer> answers;
        for (const Call &call : batch.calls)
            answers.push_back(call.answer.value_or(unanswered));
        return answers;
    }

private:
    struct Call {
        Kind kind;
        std::string name;
        std::string owner;
        std::optional<std::string> time; // ttl or keep
        Instant until; // never for a try, which has the time limit and interruption of its sender
        std::optional<Answer> answer = std::nullopt; // nothing: ask alone

        // Without the margin, each release would take the batch from the one before.
        bool outlasts(const Call &other) const { return until - 100ms > other.until; }
    };

    static Call call_for(Kind kind, const Claim &claim, const Demand &demand) {
        if (kind == Kind::take)
            return {kind, claim.name, claim.owner, interval(claim.times.ttl), never};
        return {kind, claim.name, claim.owner, claim.keep_text(), demand.until};
    }

    enum class State { gathering, connecting, sent, done };
    struct Batch {
        State state = State::gathering;
        std::list<Call> calls;
        const Call *sender = nullptr;
        std::shared_ptr<Batch> before;
        int callers = 0; // that have not left
        std::condition_variable is_done;
        std::condition_variable is_left;

        bool is_full() const { return calls.size() == largest; }

        // The sender can change only while the batch gathers.
        bool has_room_for(const Call &call) const {
            if (state == State::connecting && call.outlasts(*sender))
                return false;
            return state < State::sent && !is_full();
        }
    };

    std::optional<Answer> take_part(Call wanted, const Demand &demand,
                                    const Connections::Talk &alone) {
        std::unique_lock lock(mutex_);
        const std::shared_ptr<Batch> batch = open_batch(wanted, demand.patience);
        const auto call = batch->calls.insert(batch->calls.end(), std::move(wanted));
        batch->callers++;
        const Finally leaving([&] { leave(*batch, demand.patience, lock); });
        if (batch->sender == nullptr || call->outlasts(*batch->sender))
            batch->sender = &*call;
        if (batch->before && batch->sender == &*call)
            gather(*batch, lock);
        else if (batch->before && batch->is_full())
            batch->before->is_left.notify_all(); // wakes the sender
        if (batch->sender != &*call)
            return follow(*batch, call, demand, lock);

        batch->before.reset();
        batch->state = State::connecting;
        lock.unlock();
        const Finally answered([&] {
            lock.lock();
            batch->state = State::done;
            lock.unlock(); // or each caller would wake twice
            batch->is_done.notify_all();
            lock.lock();
        });
        send(*batch, *call, demand, alone);
        return std::move(call->answer);
    }

    std::shared_ptr<Batch> open_batch(const Call &call, Duration patience) {
        std::shared_ptr<Batch> &latest = latest_[patience];
        if (!latest || !latest->has_room_for(call)) {
            const auto before = std::exchange(latest, std::make_shared<Batch>());
            latest->before = before;
        }
        return latest;
    }

    // Waits for the callers of the batch before, because many of them are about to ask again,
    // unless this batch is full. The last one may have lost its processor to the thread that it
    // has woken.
    static void gather(const Batch &batch, std::unique_lock<std::mutex> &lock) {
        const std::shared_ptr<Batch> before = batch.before; // a later sender resets that member
        await(before->is_left, lock, now() + gather_timeout, nullptr,
              [&] { return before->callers == 0 || batch.is_full(); });
        if (batch.is_full())
            return;
        lock.unlock();
        std::this_thread::yield();
        lock.lock();
    }

    void leave(Batch &batch, Duration patience, std::unique_lock<std::mutex> &lock) {
        if (--batch.callers > 0)
            return;
        if (const auto latest = latest_.find(patience);
            latest != latest_.end() && latest->second.get() == &batch)
            latest_.erase(latest);
        lock.unlock();
        batch.is_left.notify_all();
    }

    static std::optional<Answer> follow(Batch &batch, std::list<Call>::iterator call,
                                        const Demand &demand, std::unique_lock<std::mutex> &lock) {
        const auto is_done = [&] { return batch.state == State::done; };
        await(batch.is_done, lock, demand.turn_until, demand.interrupt, is_done);
        if (batch.state < State::sent) {
            batch.calls.erase(call);
            return std::nullopt;
        }
        if (!await(batch.is_done, lock, call->until, nullptr, is_done))
            return no_answer("the server did not answer in time");
        return std::move(call->answer);
    }

    // If the sender gets no session, each other call asks for one itself.
    void send(Batch &batch, Call &own, const Demand &demand, const Connections::Talk &alone) {
        Answer failure = connections_.with(demand, [&](Session &session) {
            std::unique_lock lock(mutex_);
            batch.state = State::sent;
            lock.unlock();
            if (batch.calls.size() == 1)
                own.answer = alone(session);
            else
                ask_for_all(session, batch, demand);
            return Answer();
        });
        if (!failure.is_result())
            own.answer = std::move(failure);
    }

    // Gives the calls their answers. Returns false if the server refuses the batch as a whole.
    bool ask_for_all(Session &session, Batch &batch, const Demand &demand) {
        if (!session.server->has_batches) {
            singly_until_ = now() + old_server_window;
            return false;
        }
        std::vector<Call *> calls;
        Values values;
        add_calls(batch, Kind::release, calls, values);
        const bool has_releases = !calls.empty();
        add_calls(batch, Kind::take, calls, values);
        const bool has_tries = batch.sender->kind == Kind::take;
        const Instant sent = now();
        const Instant until = has_tries ? sent + demand.patience : demand.until;
        for (Call *const call : calls)
            call->answer = no_answer("the answer was lost"); // stays after an exception
        Answer answer =
            session.ask(batch_statement(has_releases, has_tries), values, until, demand.interrupt);
        // a cancel request would cost the releases their answers
        if (has_tries && session.is_busy())
            answer = session.resume(std::min(until, now() + cancel_timeout));
        // Behind a pooler, a session can have an older library. A role can lose its rights.
        if (answer.has_sqlstate({"42883", "42501"}))
            singly_until_ = now() + old_server_window;
        const std::vector<std::string> verdicts = elements(answer.value);
        for (std::size_t i = 0; i < calls.size(); i++)
            if (answer.is_in_doubt())
                calls[i]->answer = no_answer(answer.message);
            else if (answer.is_result() && verdicts.at(i) != "NULL")
                calls[i]->answer = as_if_alone(calls[i]->kind, verdicts[i], sent, session);
            else
                calls[i]->answer.reset();
        return answer.is_result() || answer.is_in_doubt();
    }

    static void add_calls(Batch &batch, Kind kind, std::vector<Call *> &calls, Values &values) {
        std::string names;
        std::string owners;
        std::string times;
        for (Call &call : batch.calls)
            if (call.kind == kind) {
                calls.push_back(&call);
                add_element(names, call.name);
                add_element(owners, call.owner);
                add_element(times, call.time);
            }
        if (names.empty())
            return;
        for (const std::string *const list : {&names, &owners, &times})
            values.emplace_back("{" + *list + "}");
    }

    static Answer as_if_alone(Kind kind, const std::string &verdict, Instant sent,
                              const Session &session) {
        Answer answer;
        answer.server = session.server;
        answer.sent = sent;
        if (verdict != "0")
            answer.value = kind == Kind::take ? verdict : "t";
        return answer;
    }

    Connections &connections_;
    std::atomic<Instant> singly_until_{0s};
    std::mutex mutex_;                                  // also for each batch
    std::map<Duration, std::shared_ptr<Batch>> latest_; // by the patience of its tries
};

} // namespace pg_lease::detail
