// Leases, the entry point of the library.
#pragma once

#include "acquisition.hpp"
#include "lease.hpp"
#include "libstdcxx.hpp"
#include "pending.hpp"
#include "schedule.hpp"

namespace pg_lease {

// Acquires, renews and releases leases. Create one per process and share it between threads. Copies
// share the same connections. After fork(), a child does not hold its parent's leases, but can
// acquire its own.
//
// Destroying the last copy, or calling exit(), can wait a few seconds for background work. The
// destructor also waits until a running `on_event` returns.
//
// Statements are prepared on direct connections and possibly behind pgpool-II, but not behind
// PgBouncer. For slow connections, raise connect_timeout.
class Leases {
public:
    // `on_event` receives events one at a time in a background thread, for example to update
    // metrics. If it falls 50,000 events behind, new ones are dropped with a warning on std::cerr.
    // It must not destroy the last Leases or Lease.
    using Event = detail::Event;
    using OnEvent = detail::OnEvent;

    // Takes a connection string or URI, as PQconnectdb does. If it is empty, the PG* environment
    // variables apply. Connections are opened when they are needed. Of several hosts, the library
    // prefers the primary, unless you set target_session_attrs. A service file cannot set it to
    // "any".
    explicit Leases(std::string connection = "", const Limits &limits = {}, OnEvent on_event = {})
        : shared_(std::make_shared<detail::Shared>(std::move(connection), nullptr, limits,
                                                   std::move(on_event))) {}

    // Calls `connect` for each new connection, for example to use a password that rotates. The
    // library closes the connections. The function runs in background threads, and a slow call can
    // outlive this object. With several hosts, it must set target_session_attrs=read-write.
    template <class Connect>
    requires std::is_invocable_r_v<PGconn *, Connect>
    explicit Leases(Connect connect, const Limits &limits = {}, OnEvent on_event = {})
        : shared_(std::make_shared<detail::Shared>("", std::move(connect), limits,
                                                   std::move(on_event))) {}

    // Acquires the lease, calls `work` while renewing it, and releases it. Returns false without
    // calling `work` if another owner holds the lease. Throws Lost if the lease was lost before
    // `work` returned.
    //
    // In the server's recovery period after a failover, it throws Error with SQLSTATE 57P03, unless
    // options.wait outlasts the period. Only a job with once_per and no wait is delayed instead: it
    // sleeps until the period has ended, or until stop().
    //
    // With once or once_per, it also returns false if the job has succeeded already or has no
    // attempts left. Recording a success is retried while the lease lasts, for up to an hour or
    // until close(), and throws if it fails. Recording a failure waits up to 5 s for a lock, and
    // then continues in the background for up to an hour, during which the lease stays held.
    bool run(const Names &names, const Options &options,
             const std::function<void(Lease &)> &work) const {
        if (detail::Run::is_requested(options)) {
            const auto shared = open();
            detail::Run job(shared->components(), names, options);
            return run_once(shared, names, options, job, work);
        }
        std::optional<Lease> lease = obtain_for_job(open(), names, options, nullptr);
        if (!lease)
            return false;
        work(*lease);
        lease->release();
        return true;
    }

    // If `work` returns a future or a container of futures, run() holds the lease until they are
    // ready, and throws the first of their exceptions. A coroutine does not compile.
    template <class Work>
    requires detail::Unfinished<std::invoke_result_t<Work &, Lease &>>
    bool run(const Names &names, const Options &options, Work work) const {
        return run(names, options,
                   [&](Lease &lease) { detail::await_result(std::invoke(work, lease)); });
    }

    // Runs `work` once in each period, in one of the processes that call this, and retries it after
    // a failure. If the current period is still due, as it is for a new job, it runs immediately.
    //
    // It blocks, so give it a thread. It returns after stop(), which lets a running job finish, or
    // after close(), which tells the job to stop and records it as failed. Errors are logged. Only
    // those that no retry can cure, such as an unknown zone, throw Error if they come at the start.
    void schedule(const std::string &name, const Schedule &options,
                  const std::function<void(Lease &)> &work) const {
        const auto shared = open();
        detail::Scheduler(*shared, name, options, [&](const Options &each, detail::Run &job) {
            run_once(shared, name, each, job, work);
        }).loop();
    }

    // Waits for the futures that `work` returns, as run() does.
    template <class Work>
    requires detail::Unfinished<std::invoke_result_t<Work &, Lease &>>
    void schedule(const std::string &name, const Schedule &options, Work work) const {
        schedule(name, options,
                 [&](Lease &lease) { detail::await_result(std::invoke(work, lease)); });
    }

    // Acquires the lease, or returns an empty result if it is not available.
    [[nodiscard]] OptionalLease try_acquire(const Names &names, const Options &options = {}) const {
        return obtain(names, options, /*is_required=*/false);
    }

    // Waits for the lease, even across a server restart. Throws NotAcquired when options.wait runs
    // out, or after stop().
    [[nodiscard]] Lease acquire(const Names &names, const Options &options = {}) const {
        return std::move(*obtain(names, options, /*is_required=*/true));
    }

    // Releases all leases of an owner, and returns their names. It does not stop that owner's code.
    // Throws Error if the server does not respond within 5 s. It still works after stop().
    std::vector<std::string> release_all(const std::string &owner) const {
        const std::string names = detail::sql::release_owner;
        return query("SELECT pg_catalog.unnest((" + names + "))", {owner}).or_throw().cells;
    }

    // Cancels all current and future waiters, delayed jobs and schedules, without affecting held
    // leases. It is safe to call from a signal handler.
    void stop() const noexcept { shared_->stop.set(); }

    // Cancels all waiters and schedules, and signals the loss of every held lease. Each lease stays
    // held on the server until its Lease is released or destroyed. Blocks for up to 1 s while
    // polling waiters leave the queue, and for up to 5 s each for scheduled jobs to stop, for
    // deferred releases, such as those behind a fence, and for on_event. It then writes any pending
    // warnings. Later attempts to acquire a lease throw Error.
    void close() const {
        shared_->is_closed = true;
        stop();
        shared_->components().close();
    }

private:
    friend struct detail::Access;

    detail::Response query(const std::string &sql, const detail::Values &values) const {
        using namespace detail;
        const Request request(Use::call, Timeouts(Options()), after(statement_timeout));
        return shared_->components().connections.with_session(
            request, [&](Session &session) { return session.query(sql, values, request.until); });
    }

    // Returns a copy, because exit() can destroy this object while another thread waits.
    std::shared_ptr<detail::Shared> open() const {
        if (shared_->is_closed)
            throw Error("the Leases object is closed", "55000");
        return shared_;
    }

    std::optional<Lease> obtain(const Names &names, const Options &options,
                                bool is_required) const {
        if (detail::Run::is_requested(options))
            throw Error("the options once and once_per need run(), which records the job's outcome",
                        "22023");
        const auto shared = open();
        const Duration wait = options.wait.value_or(is_required ? Options::forever : Duration());
        detail::Acquisition acquisition(*shared, names, options, wait);
        if (const auto tenure = acquisition.acquire())
            return Lease(shared, tenure);
        if (is_required)
            throw acquisition.refusal();
        return std::nullopt;
    }

    static std::optional<Lease> obtain_for_job(const std::shared_ptr<detail::Shared> &shared,
                                               const Names &names, const Options &options,
                                               detail::Run *job) {
        const Duration wait = options.wait.value_or(Duration::zero());
        if (const auto tenure =
                detail::Acquisition(*shared, names, options, wait).acquire_for_job(job))
            return Lease(shared, tenure);
        return std::nullopt;
    }

    static bool run_once(const std::shared_ptr<detail::Shared> &shared, const Names &names,
                         const Options &options, detail::Run &job,
                         const std::function<void(Lease &)> &work) {
        std::optional<Lease> held = obtain_for_job(shared, names, options, &job);
        if (!held)
            return false;
        Lease &lease = *held;
        detail::Scope &scope = *lease.scope_;
        const auto tenure = scope.tenure;
        scope.keep.reset();
        scope.run_key = *job.key;
        if (!job.start(*tenure))
            return false;
        scope.run_attempt = job.number;
        scope.keep = tenure->claim.keep;
        const auto fail = [&](const char *detail) {
            scope.failure = job.record_failure(*tenure, detail, scope.is_finished.exchange(true));
        };
        try {
            work(lease);
        } catch (const std::exception &error) {
            fail(error.what());
            throw;
        } catch (...) {
            fail("unknown exception");
            throw;
        }
        const bool is_finished_by_job = scope.is_finished.exchange(true);
        const bool is_recorded = !is_finished_by_job && job.record_success(*tenure);
        if (!is_recorded && job.is_interrupted(*tenure))
            scope.failure = job.record_failure(*tenure, tenure->loss_message(), is_finished_by_job);
        lease.release();
        if (!is_recorded)
            job.warn_without_success(*tenure, detail::Log(options.log));
        return true;
    }

    std::shared_ptr<detail::Shared> shared_;
};

// Gives the test helpers and the libpqxx adapter access to private members.
struct detail::Access {
    static Scope &scope(const Lease &lease) { return *lease.scope_; }
    static Components &components(const Leases &leases) { return leases.shared_->components(); }
    static Response query(const Leases &leases, const char *sql) { return leases.query(sql, {}); }
};

} // namespace pg_lease
