// The object with which an application takes leases.
#pragma once

#include "acquisition.hpp"
#include "lease.hpp"
#include "runs.hpp"

namespace pg_lease {

// Takes leases. One object serves all threads of a process.
class Leases {
public:
    // A connection string or URI, as for PQconnectdb. Empty: PGHOST, PGDATABASE and so on.
    explicit Leases(std::string connection = "", const Limits &limits = {})
        : shared_(std::make_shared<detail::Shared>(std::move(connection), nullptr, limits)) {}

    // Calls the function for each new connection, so that a password may change. The library owns
    // the result. Other threads call it, and a slow call can outlast this object.
    template <class Connect, class = std::enable_if_t<std::is_invocable_r_v<PGconn *, Connect>>>
    explicit Leases(Connect connect, const Limits &limits = {})
        : shared_(std::make_shared<detail::Shared>("", std::move(connect), limits)) {}

    // Runs the work if no other owner has the lease, and releases the lease afterwards. Returns
    // false if another owner has it. Throws Lost if the lease was lost before the work ended.
    // With once or once_per, it also returns false if the key is done or its attempts are used up.
    bool run(const Names &names, const Options &options,
             const std::function<void(Lease &)> &work) const {
        if (detail::Run::is_wanted(options))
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
        return take(names, options, options.wait.value_or(Duration::zero()));
    }

    // Waits for the lease, also while the server restarts. Throws NotAcquired if the time to wait
    // is over, or after stop().
    [[nodiscard]] Lease acquire(const Names &names, const Options &options = {}) const {
        std::optional<Lease> lease = take(names, options, options.wait.value_or(Options::forever));
        if (!lease)
            throw NotAcquired("not available: " + detail::title_of(names.all()));
        return std::move(*lease);
    }

    // Releases all leases of an owner, and returns their names. This does not stop the work of that
    // owner. Throws Error after five seconds without an answer. Also works after stop().
    std::vector<std::string> release_all(const std::string &owner) const {
        return ask("SELECT pg_catalog.unnest(@.lease_release_all($1))", {owner}).or_throw().cells;
    }

    // Ends all waits for leases, now and later. Leases that are held stay. A signal handler may
    // call it.
    void stop() const noexcept { shared_->stop.give(); }

    // Ends all waits, and tells each work that its lease is lost. Such a lease stays held until its
    // scope ends. Waits up to five seconds for releases in the background. Later calls for a lease
    // throw Error.
    void close() const {
        shared_->is_closed = true;
        stop();
        shared_->parts().close();
    }

private:
    friend struct detail::Access;

    detail::Answer ask(const std::string &sql, const detail::Values &values) const {
        return shared_->parts().calls.ask(sql, values, detail::Times(Options()),
                                          detail::after(std::chrono::seconds(5)));
    }

    // Returns a copy, because exit() can destroy this object while another thread waits.
    std::shared_ptr<detail::Shared> open() const {
        if (shared_->is_closed)
            throw Error("the Leases object is closed", "55000");
        return shared_;
    }

    std::optional<Lease> take(const Names &names, const Options &options, Duration wait) const {
        if (detail::Run::is_wanted(options))
            throw Error("once and once_per need run()", "22023");
        return take_until(names, options, detail::after(wait));
    }

    std::optional<Lease> take_until(const Names &names, const Options &options,
                                    detail::Instant until) const {
        const auto shared = open();
        detail::Acquisition acquisition(*shared, names, options, until);
        if (const auto tenure = acquisition.run())
            return Lease(shared, tenure);
        return std::nullopt;
    }

    bool run_once(const Names &names, const Options &options,
                  const std::function<void(Lease &)> &work) const {
        const detail::Instant until = detail::after(options.wait.value_or(Duration::zero()));
        const auto shared = open();
        detail::Run record(*shared, names, options);
        if (!record.is_due(until))
            return false;
        std::optional<Lease> lease = take_until(names, options, until);
        if (!lease)
            return false;
        detail::Holding &holding = *lease->holding_;
        holding.keeps = false;
        holding.run_key = record.key;
        holding.run_attempt = record.start(*holding.tenure);
        if (holding.run_attempt == 0)
            return false;
        holding.keeps = true;
        const auto finish = [&](const std::optional<std::string> &error) {
            record.finish(*holding.tenure, error, holding.is_finished.exchange(true));
        };
        try {
            work(*lease);
        } catch (const std::exception &error) {
            finish(error.what());
            throw;
        } catch (...) {
            finish("unknown exception");
            throw;
        }
        finish(std::nullopt);
        lease->release();
        return true;
    }

    std::shared_ptr<detail::Shared> shared_;
};

// Opens the classes to the aids for tests, and to the functions for other drivers.
struct detail::Access {
    static Holding &holding(const Lease &lease) { return *lease.holding_; }
    static Parts &parts(const Leases &leases) { return leases.shared_->parts(); }
    static Answer ask(const Leases &leases, const std::string &sql) { return leases.ask(sql, {}); }
};

} // namespace pg_lease
