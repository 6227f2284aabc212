// The object with which an application takes leases.
#pragma once

#include "acquisition.hpp"
#include "lease.hpp"
#include "libstdcxx.hpp"

namespace pg_lease {

// Takes leases. One object serves all threads of a process.
class Leases {
public:
    // `on_event` gets each Event, one after the other, in a thread of its own. Beyond 50,000 that
    // wait, events are dropped, and std::cerr says so. It must not destroy the last Leases or
    // Lease.
    using Event = detail::Event;
    using OnEvent = detail::OnEvent;

    // A connection string or URI, as for PQconnectdb. Empty: PGHOST, PGDATABASE and so on.
    explicit Leases(std::string connection = "", const Limits &limits = {}, OnEvent on_event = {})
        : shared_(std::make_shared<detail::Shared>(std::move(connection), nullptr, limits,
                                                   std::move(on_event))) {}

    // Calls the function for each new connection, so that a password may change. The library owns
    // the result. Other threads call it, and a slow call can outlast this object.
    template <class Connect, class = std::enable_if_t<std::is_invocable_r_v<PGconn *, Connect>>>
    explicit Leases(Connect connect, const Limits &limits = {}, OnEvent on_event = {})
        : shared_(std::make_shared<detail::Shared>("", std::move(connect), limits,
                                                   std::move(on_event))) {}

    // Runs the work if no other owner has the lease, and releases the lease afterwards. Returns
    // false if another owner has it. Throws Lost if the lease was lost before the work ended.
    // With once or once_per, it also returns false if the key is done or its attempts are used up.
    // It repeats the record of a success as long as the lease lasts, at most for an hour and until
    // close(), and throws if that fails. The record of a failure waits five seconds for a lock, and
    // then goes on in the background for up to an hour, while the lease is renewed.
    bool run(const Names &names, const Options &options,
             const std::function<void(Lease &)> &work) const {
        if (detail::Run::is_requested(options))
            return run_once(names, options, work);
        std::optional<Lease> lease = try_acquire(names, options);
        if (!lease)
            return false;
        work(*lease);
        lease->release();
        return true;
    }

    // Returns nothing if another owner has the lease.
    [[nodiscard]] OptionalLease try_acquire(const Names &names, const Options &options = {}) const {
        return acquire_within(names, options, options.wait.value_or(Duration::zero()));
    }

    // Waits for the lease, also while the server restarts. Throws NotAcquired if the time to wait
    // is over, or after stop().
    [[nodiscard]] Lease acquire(const Names &names, const Options &options = {}) const {
        std::optional<Lease> lease =
            acquire_within(names, options, options.wait.value_or(Options::forever));
        if (!lease)
            throw NotAcquired("not available: " + detail::title_of(names.all()));
        return std::move(*lease);
    }

    // Releases all leases of an owner, and returns their names. This does not stop the work of that
    // owner. Throws Error after five seconds without an answer. Also works after stop().
    std::vector<std::string> release_all(const std::string &owner) const {
        return query("SELECT pg_catalog.unnest(@.lease_release_all($1))", {owner}).or_throw().cells;
    }

    // Ends all waits for leases, now and later. Leases that are held stay. A signal handler may
    // call it.
    void stop() const noexcept { shared_->stop.set(); }

    // Ends all waits, and tells each work that its lease is lost. Such a lease stays held until its
    // scope ends. Waits up to five seconds for releases in the background, and as long for
    // on_event. Later calls for a lease throw Error.
    void close() const {
        shared_->is_closed = true;
        stop();
        shared_->components().close();
    }

private:
    friend struct detail::Access;

    detail::Response query(const std::string &sql, const detail::Values &values) const {
        using namespace detail;
        const Request request(Use::call, Timeouts(Options()), after(query_timeout));
        return shared_->components().connections.with_session(
            request, [&](Session &session) { return session.query(sql, values, request.until); });
    }

    // Returns a copy, because exit() can destroy this object while another thread waits.
    std::shared_ptr<detail::Shared> open() const {
        if (shared_->is_closed)
            throw Error("the Leases object is closed", "55000");
        return shared_;
    }

    std::optional<Lease> acquire_within(const Names &names, const Options &options,
                                        Duration wait) const {
        if (detail::Run::is_requested(options))
            throw Error("once and once_per need run()", "22023");
        const auto shared = open();
        if (const auto tenure = detail::Acquisition(*shared, names, options, wait).acquire(nullptr))
            return Lease(shared, tenure);
        return std::nullopt;
    }

    bool run_once(const Names &names, const Options &options,
                  const std::function<void(Lease &)> &work) const {
        const auto shared = open();
        detail::Run job(shared->components(), names, options);
        const Duration wait = options.wait.value_or(Duration::zero());
        const auto tenure = detail::Acquisition(*shared, names, options, wait).acquire(&job);
        if (!tenure)
            return false;
        Lease lease(shared, tenure);
        detail::Scope &scope = *lease.scope_;
        scope.applies_keep = false;
        scope.run_key = *job.key;
        scope.run_attempt = job.start(*tenure);
        if (scope.run_attempt == 0)
            return false;
        scope.applies_keep = true;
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
        const bool is_recorded = !scope.is_finished.exchange(true) && job.record_success(*tenure);
        lease.release();
        if (!is_recorded)
            job.warn_without_success(*tenure, detail::Log(options.log));
        return true;
    }

    std::shared_ptr<detail::Shared> shared_;
};

// Opens the classes to the aids for tests, and to the functions for other drivers.
struct detail::Access {
    static Scope &scope(const Lease &lease) { return *lease.scope_; }
    static Components &components(const Leases &leases) { return leases.shared_->components(); }
    static Response query(const Leases &leases, const std::string &sql) {
        return leases.query(sql, {});
    }
};

} // namespace pg_lease
