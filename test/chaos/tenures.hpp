// Infers the tenures of one lease from a history.
// Invariant: an indeterminate outcome, such as a lost response to a call or COMMIT, is interpreted
// in the server's favor.
#ifndef LEASE_CHAOS_TENURES_HPP
#define LEASE_CHAOS_TENURES_HPP

#include "history.hpp"

#include <map>
#include <utility>
#include <vector>

namespace chaos {

// Whether an operation took effect, given its own outcome and that of its transaction.
enum class Effect { none, possible, definite };
struct Resolution {
    Effect effect = Effect::none;
    Usec commit_invoked = never;
    Usec committed_by = never; // an upper bound, if the effect is definite
};

class Resolutions {
public:
    explicit Resolutions(const std::vector<Transaction> &transactions);
    Resolution of(const Operation &operation) const;

private:
    std::map<std::pair<int, std::int64_t>, const Transaction *> transactions_;
};

// Returns true if the operation proves that the tenure with its token was live.
bool observed_live(const Operation &operation);
bool is_acquisition(Kind kind);

// A lower bound on a tenure's expiry: unless the lease is broken, it lasts until `min_expiry` on
// the server's clock. The bound applies from `since` until the holder invokes a change at
// `superseded_at`.
struct Guarantee {
    Usec since = never;
    Usec superseded_at = never;
    Usec min_expiry = 0;
    Usec visible_by = never; // until then, other sessions may see an older state
};

struct Tenure {
    Token token = 0;
    int contender = 0;                // 0 if unknown
    const Operation *grant = nullptr; // the operation that definitely started it, or null
    // At some point after this time, the tenure was live and no later grant had been decided. Reads
    // do not count: if the clock jumps back, they can see the tenure until that grant commits.
    Usec last_live = 0;
    Usec decided_by = never;   // upper bound on when the server decided to grant it
    Usec committed_by = never; // upper bound on when that grant committed
    std::vector<Guarantee> guarantees;
    Guarantee cooling{}; // how long no owner may get the lease after the release
    // The maximum `last_live` of the tenures with smaller tokens.
    Usec earlier_last_live = 0;
    // The minimum `committed_by` of the tenures with larger tokens.
    Usec later_committed_by = never;
};

class Tenures {
public:
    // Takes the operations on one lease, in any order.
    Tenures(const Resolutions &resolutions, const std::vector<const Operation *> &operations);

    // Sorted by token.
    std::vector<Tenure> &all() { return tenures_; }
    // The token must have been observed live.
    Tenure &of(Token token);

    // Returns the minimum time that the guarantee has left at `at`. Returns 0 if the lease may have
    // been broken or the clock may have passed the expiry, because another owner may then have
    // acquired it, even if the clock jumped back afterwards.
    Usec remaining(const Guarantee &guarantee, Usec at, const ServerClock &clock) const;

private:
    bool may_be_broken(Span span) const;
    void record(const Operation &operation, const Resolution &resolution);
    void propagate_bounds();

    std::vector<Tenure> tenures_;
    std::vector<Span> breaks_;
};

} // namespace chaos

#endif
