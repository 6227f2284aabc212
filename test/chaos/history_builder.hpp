// Builds small synthetic histories for the checker's unit tests. Times are in milliseconds.
#ifndef LEASE_CHAOS_HISTORY_BUILDER_HPP
#define LEASE_CHAOS_HISTORY_BUILDER_HPP

#include "checker.hpp"

#include <boost/test/unit_test.hpp>

namespace chaos {

// The history has one lease. By default, an operation takes one millisecond.
struct HistoryBuilder {
    History history;
    std::int64_t last_id = 0;
    std::int64_t transaction = 0; // the transaction that new operations belong to

    HistoryBuilder() { history.leases = 1; }

    Operation &add(int contender, Kind kind, Usec at, Outcome outcome, Token token,
                   Usec duration = -1) {
        Operation operation;
        operation.kind = kind;
        operation.outcome = outcome;
        operation.contender = contender;
        operation.id = ++last_id;
        operation.transaction = transaction;
        operation.token = token;
        operation.duration = duration < 0 ? -1 : duration * millisecond;
        operation.invoked = at * millisecond;
        operation.completed = outcome == Outcome::unknown ? never : (at + 1) * millisecond;
        return history.operations.emplace_back(operation);
    }
    Operation &ok(int contender, Kind kind, Usec at, Token token, Usec duration = -1) {
        return add(contender, kind, at, Outcome::ok, token, duration);
    }
    void commit(int contender, Usec at, Outcome outcome = Outcome::ok) {
        history.transactions.push_back(
            {contender, transaction, outcome, at * millisecond,
             outcome == Outcome::unknown ? never : (at + 1) * millisecond});
        transaction = 0;
    }
    // From `at` on, the server's clock is ahead by `offset`.
    void jump_clock(Usec at, Usec offset) {
        history.clock_jumps.push_back({at * millisecond, at * millisecond, offset * millisecond});
    }
    void expect(const std::map<Property, int> &counts) const {
        std::map<Property, int> found = count_by_property(check(history));
        for (const auto &[property, count] : counts)
            BOOST_TEST(found[property] == count, name_of(property) << ": " << found[property]);
        for (const auto &[property, count] : found)
            BOOST_TEST((counts.count(property) == 1 || count == 0),
                       "unexpected violation: " << name_of(property));
    }
};

// Contender 1 acquires the lease at 100 and contender 2 at 300, each for 100 ms.
inline HistoryBuilder two_tenures() {
    HistoryBuilder builder;
    builder.ok(1, Kind::try_acquire, 100, 10, 100);
    builder.ok(2, Kind::acquire, 300, 20, 100);
    return builder;
}

} // namespace chaos

#endif
