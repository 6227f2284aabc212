// The lease that a work holds.
// Invariant: it is released only by the end of its scope, or by release().
#pragma once

#include "fence.hpp"
#include "components.hpp"

#include <exception>
#if __cplusplus >= 202002L && __has_include(<stop_token>)
#include <stop_token>
#endif

namespace pg_lease {

namespace detail {

struct Access;

// Keeps a tenure renewed as long as it exists.
struct Scope : NonCopyable {
    Scope(std::shared_ptr<Shared> its_shared, std::shared_ptr<Tenure> its_tenure)
        : shared(std::move(its_shared)), tenure(std::move(its_tenure)) {}
    ~Scope() {
        const Finally without_exceptions([this] { end(); });
    }

    const std::shared_ptr<Shared> shared;
    const std::shared_ptr<Tenure> tenure;
    std::string run_key;
    int run_attempt = 0;
    std::atomic<bool> is_finished{false};
    bool applies_keep = true; // false: no work was done, so `keep` does not apply
    std::optional<std::string> failure;

    void end() const {
        if (tenure->is_in_this_process())
            shared->components().end(tenure, applies_keep, failure);
    }

    // Returns the statement by which the work finishes its run. Its transaction then decides the
    // outcome.
    const char *finish_statement() {
        if (run_attempt == 0)
            throw Error("finish() needs the option once or once_per", "55000");
        is_finished = true;
        return "SELECT pg_catalog.pg_current_xact_id(), @.lease_run_finish($1, $2)";
    }
};

} // namespace detail

// A lease that is held, or several that were taken together. They are lost as soon as one of them
// is lost. The end of the scope releases them. All functions may be called by any thread.
class Lease {
public:
    const std::string &name() const {
        if (!claim().is_single)
            throw Error("several leases have no single name and token: use tokens()");
        return claim().name;
    }
    const std::string &owner() const { return claim().owner; }
    std::int64_t token() const { return tokens().at(name()); }

    // The token of each lease, by its name.
    std::map<std::string, std::int64_t> tokens() const { return claim().tokens(); }

    // Call check() before each step that cannot be undone. It throws Lost if the lease is lost.
    bool lost() const { return tenure().is_lost(); }
    void check() const { tenure().check(); }

    // Sleeps for that time. Throws Lost as soon as the lease is lost.
    void sleep(Duration duration) const { tenure().sleep(detail::after(duration)); }
    template <class Count, class Unit>
    void sleep(std::chrono::duration<Count, Unit> duration) const {
        sleep(*OptionalDuration(duration));
    }

    // Runs the function once in a separate thread as soon as the lease is lost, for example to
    // cancel a long statement. The function must not throw. The release waits for its end.
    void on_lost(const std::function<void()> &call) const { tenure().on_lost(call); }

    // Begins the transaction's fence: the transaction commits before the next tenure begins, or not
    // at all. Call it first in an open transaction. Throws Lost if the tenure is over.
    void fence(PGconn *connection) const {
        detail::require_transaction(connection, "fence()");
        detail::fence(tenure(), connection, claim().statements->fence);
    }

    // The key of the run and the number of this attempt, from 1. Empty and 0 without a run.
    const std::string &run_key() const { return scope_->run_key; }
    int run_attempt() const { return scope_->run_attempt; }

    // Fences the open transaction, and records the success of the run in it. So its writes commit
    // at most once for the key. If it rolls back, the run counts as lost, and the log says so.
    void finish(PGconn *connection) const {
        detail::require_transaction(connection, "finish()");
        detail::fence(tenure(), connection, scope_->finish_statement());
    }

    // Sets a text of at most 1000 bytes, which all roles can read in the view `leases` until the
    // lease ends. Nothing removes it. The connection needs the role that has taken the lease.
    // Throws Lost if the tenure is over.
    void set_note(PGconn *connection, const std::optional<std::string> &note) const {
        if (detail::execute(tenure(), connection, claim().statements->set_note,
                            {claim().name, claim().owner, note, claim().token})
                .is_true())
            return;
        tenure().lose("it has ended, or belongs to another role" +
                      claim().user_hint(PQuser(connection)));
        check();
    }

    // Gives the lease to the successor, or to the first in the queue. Call it between two steps of
    // the work, outside of a transaction. Returns true if the tenure is over, which is no loss.
    // Returns false if the lease is still held. Throws Lost if the tenure had ended, or if the
    // outcome is unknown. The connection needs the role that has taken the lease.
    // After one ttl without an answer, at most 10 s, it breaks the connection.
    bool hand_over(PGconn *connection,
                   const std::optional<std::string> &successor = std::nullopt) const {
        return detail::hand_over(tenure(), connection, successor);
    }

    // Releases the lease now. Throws Lost if it was lost before.
    // In a catch block, the caught exception is nested in Lost. Behind an open fence it returns
    // after 0.2 s, or at once if that is the last one of fence() or finish(), and goes on in the
    // background. In a run it throws Error before finish(), because only the holder can record the
    // outcome.
    void release() const {
        if (run_attempt() > 0 && !scope_->is_finished && !lost())
            throw Error("the lease of a run cannot be released before finish()", "55000");
        scope_->end();
        if (tenure().is_in_this_process() && !tenure().has_loss())
            return;
        const std::string message = tenure().loss_message();
        if (std::current_exception())
            std::throw_with_nested(Lost(message));
        throw Lost(message);
    }

private:
    friend class Leases;
    friend struct detail::Access;
    Lease(const std::shared_ptr<detail::Shared> &shared,
          const std::shared_ptr<detail::Tenure> &granted)
        : scope_(std::make_unique<detail::Scope>(shared, granted)) {
        shared->components().begin(granted);
    }

    detail::Tenure &tenure() const { return *scope_->tenure; }
    const detail::Claim &claim() const { return tenure().claim; }

    std::unique_ptr<detail::Scope> scope_;
};

// The result of a try. The compiler warns if it is tested without being kept in a variable.
struct OptionalLease : std::optional<Lease> {
    using std::optional<Lease>::optional;
    OptionalLease(std::optional<Lease> &&lease) : std::optional<Lease>(std::move(lease)) {}

    explicit operator bool() const & { return has_value(); }
    bool has_value() const & { return std::optional<Lease>::has_value(); }
    [[deprecated("this releases the lease at once: keep it in a variable")]] explicit
    operator bool() const && {
        return has_value();
    }
    [[deprecated("this releases the lease at once: keep it in a variable")]] bool
    has_value() const && {
        return has_value();
    }
};

#ifdef __cpp_lib_jthread
// Returns a token that is told to stop when the lease is lost.
inline std::stop_token stop_token(const Lease &lease) {
    std::stop_source source;
    lease.on_lost([source]() mutable { source.request_stop(); });
    return source.get_token();
}
#endif

} // namespace pg_lease
