// Releases leases, in the background if a fence, other calls or an outage delay that.
// Invariant: a release that waits occupies no connection. It has one event, also if the server
// never confirms it, unless the caller learns of a loss.
#pragma once

#include "batches.hpp"
#include "tenure.hpp"

namespace pg_lease::detail {

// A failed run that a lock has kept from being recorded. Only the holder can record it.
struct FailedRun {
    std::string detail;
    std::shared_ptr<Tenure> renewed; // The renewals stop when this pointer is destroyed.
};

struct Release {
    Claim claim;
    Instant expiry;
    bool is_event; // the application has got the grant, and no last event
    std::uint64_t fenced_transaction = 0;
    std::uint64_t acquired_by = 0; // the number of a thread
    std::optional<FailedRun> failure = std::nullopt;
    bool is_behind_caller = false;       // that transaction was open at the last try
    bool may_be_done = false;            // by a request whose answer was lost
    bool is_awaited = false;             // by drain(), because the server is there
    Duration drain_time = close_timeout; // how long drain() awaits it
    Duration pause = 60ms;               // in the background
    Instant began = now();

    // A batch that has lost its answer may lose it again.
    bool fits_batch() const {
        return claim.is_single && !failure && !may_be_done && now() < expiry;
    }
};

class Releases : NonCopyable {
public:
    Releases(Connections &connections, Batches &batches, Events &events)
        : connections_(connections), batches_(batches), events_(events) {}
    ~Releases() { interrupt_.set(); }

    // Waits until `until`, or 0.2 s behind a fence, and then goes on in the background. Does not
    // wait for the caller's own fence. Returns the reason if the tenure had ended before.
    std::optional<std::string> release(Release release, Instant until) {
        const Instant fence_until = std::min(until, now() + fence_timeout);
        for (bool is_first = true;; is_first = false) {
            const Response response =
                query(release, Request(release.claim.timeouts, until), is_first);
            release.may_be_done = release.may_be_done || response.is_in_doubt();
            if (response.is_ok() && !response.is_true() && !release.may_be_done)
                return "it was over before the work ended" +
                       release.claim.role_hint(response.server->role);
            if (response.is_ok()) {
                emit(release, response.sent);
                return std::nullopt;
            }
            const bool is_fenced = response.sqlstate == "55P03";
            const Duration pause = is_fenced ? 30ms : 100ms;
            if (release.is_behind_caller) // which usually commits next
                release.pause = 10ms;
            else if (!response.is_permanent() &&
                     now() + pause < (is_fenced ? fence_until : until)) {
                std::this_thread::sleep_for(pause);
                continue;
            }
            leave_unfinished(std::move(release), response);
            return std::nullopt;
        }
    }

    // Releases in the background, without a first try by the caller.
    void release_later(Release release) {
        release.is_awaited = true;
        postpone(std::move(release));
    }

    // Waits up to five seconds for the releases in the background, and then gives them up.
    void drain() {
        records_until_ = now() + close_timeout - 1s; // leaves a second for the release itself
        std::unique_lock lock(mutex_);
        Duration longest = 0s;
        for (const auto &[time, release] : pending_)
            if (release.is_awaited)
                longest = std::max(longest, release.drain_time);
        await(changed_, lock, now() + longest, nullptr, [this] {
            return std::none_of(pending_.begin(), pending_.end(),
                                [](const auto &each) { return each.second.is_awaited; });
        });
        for (auto &[time, release] : pending_)
            give_up(release, "its Leases object was closed");
    }

    // Returns the title of a lease that the thread has taken, and whose release waits for its
    // fence.
    std::optional<std::string> kept_by_fence(std::uint64_t thread) {
        const std::lock_guard guard(mutex_);
        for (const auto &[time, release] : pending_)
            if (release.acquired_by == thread && release.fenced_transaction != 0 &&
                release.is_awaited)
                return release.claim.title;
        return std::nullopt;
    }

private:
    using Pending = std::multimap<Instant, Release>; // by the time of the next try

    // Lets the caller go on: repeats the release in the background, unless its error would recur.
    void leave_unfinished(Release release, const Response &response) {
        release.is_awaited =
            response.sqlstate == "55P03" || response.kind == Response::Kind::no_slot;
        if (!release.is_awaited)
            report(release.claim.log, release, response.message);
        if (response.is_permanent())
            emit(release, release.began);
        else
            postpone(std::move(release));
    }

    Response query(Release &release, Request request, bool is_first) {
        const Claim &claim = release.claim;
        request.use = is_first ? Request::Use::call : Request::Use::holder;
        const auto alone = [&](Session &session) { return ask_over(session, release, request); };
        return is_first ? batches_.submit(Batches::Kind::release, claim, request, alone)
                        : connections_.with_session(request, alone);
    }

    Response ask_over(Session &session, Release &release, const Request &request) {
        if (release.failure)
            if (Response delay = record_failure(session, release, request); !delay.is_ok())
                return delay;
        const Claim &claim = release.claim;
        std::string sql = claim.statements->release;
        Values values = {claim.name, claim.owner, claim.keep_text(), claim.known_token()};
        if (!session.server->has_nowait)
            sql = for_old_server(sql);
        if (release.fenced_transaction != 0) {
            sql = unless_open(sql);
            values.emplace_back(std::to_string(release.fenced_transaction));
        }
        Response response = session.query(sql, values, request.until, request.interrupt);
        release.is_behind_caller = response.is_ok() && response.cells.empty();
        if (release.is_behind_caller)
            return locked("its fenced transaction is still open");
        return response;
    }

    // Returns a result if the release may follow. 55000 means that the run is finished already.
    Response record_failure(Session &session, Release &release, const Request &request) {
        const Claim &claim = release.claim;
        const Instant last = std::min({release.failure->renewed->deadline(),
                                       release.began + record_timeout, records_until_.load()});
        Response response = session.query(without_waiting(run_statements.finish),
                                          {claim.name, claim.token, "f", release.failure->detail},
                                          request.until, &interrupt_);
        if (response.kind == Response::Kind::none || (response.sqlstate == "55P03" && now() < last))
            return response;
        release.failure.reset();
        if (!response.is_ok() && response.sqlstate != "55000")
            events_.warn(events_.default_log, "failure",
                         "could not record the failed run of " + claim.title + ": " +
                             response.message);
        return {};
    }

    void emit(Release &release, Instant since) {
        if (std::exchange(release.is_event, false))
            events_.emit("release", release.claim, since);
    }

    void report(const std::shared_ptr<Log> &log, const Release &release,
                const std::string &reason) {
        events_.warn(log, "release", "could not release " + release.claim.title + ": " + reason);
    }

    // A release that is not awaited has had its line.
    void give_up(Release &release, const std::string &reason) {
        if (std::exchange(release.is_awaited, false))
            report(events_.default_log, release, reason);
        emit(release, release.began);
        release.expiry = 0s;
    }

    void postpone(Release release) {
        const std::lock_guard guard(mutex_);
        const Instant time = now() + release.pause;
        pending_.emplace(time, std::move(release));
        timer_.schedule(time);
    }

    // Repeats the release that is due first, in one batch with others that are due. Only this
    // thread removes a release.
    Instant repeat() {
        std::unique_lock lock(mutex_);
        if (pending_.empty())
            return never;
        Release &first = pending_.begin()->second;
        if (const Instant time = std::max(pending_.begin()->first, resume_at_); time > now())
            return time;
        const std::vector<Pending::iterator> due = next_batch();
        const Request request(first.claim.timeouts, std::min(now() + release_timeout, first.expiry),
                              &interrupt_);
        lock.unlock();
        std::vector<Response> responses = ask_together(due);
        if (responses.empty())
            responses.push_back(query(first, request, false));
        lock.lock();
        for (std::size_t i = 0; i < responses.size(); i++)
            settle(std::move(pending_.extract(due[i]).mapped()), responses[i]);
        changed_.notify_all();
        return now();
    }

    // Returns the first release, and those that can share its statement.
    std::vector<Pending::iterator> next_batch() {
        std::vector<Pending::iterator> due = {pending_.begin()};
        if (!due[0]->second.fits_batch())
            return due;
        const auto end = pending_.upper_bound(now());
        for (auto each = std::next(due[0]); each != end && due.size() < Batches::max_size; ++each)
            if (each->second.fits_batch())
                due.push_back(each);
        return due;
    }

    std::vector<Response> ask_together(const std::vector<Pending::iterator> &due) {
        std::vector<const Claim *> claims;
        claims.reserve(due.size());
        for (const auto &each : due)
            claims.push_back(&each->second.claim);
        Request request(claims[0]->timeouts, now() + release_timeout, &interrupt_);
        request.use = Request::Use::holder;
        return batches_.release_each(claims, request);
    }

    // Ends a release after this answer, or plans its next try.
    void settle(Release release, const Response &response) {
        if (response.is_ok())
            return emit(release, response.sent);
        if (response.kind == Response::Kind::unsent) // the others would get no connection either
            resume_at_ = now() + 500ms;
        release.may_be_done = release.may_be_done || response.is_in_doubt();
        if (release.failure && release.is_awaited)
            release.expiry = release.failure->renewed->expiry();
        release.pause = std::min<Duration>(2 * release.pause, 500ms);
        const Instant next = now() + release.pause;
        if (response.is_permanent() || next >= release.expiry)
            give_up(release, response.message);
        else
            pending_.emplace(next, std::move(release));
    }

    Connections &connections_;
    Batches &batches_;
    Events &events_;
    std::mutex mutex_;
    std::condition_variable changed_;
    Pending pending_;
    Instant resume_at_ = 0s;
    std::atomic<Instant> records_until_{never};
    Signal interrupt_;
    Timer timer_{[this] { return repeat(); }};
};

} // namespace pg_lease::detail
