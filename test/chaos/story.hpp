// A small history made by hand, for the tests of the checker. Times are in milliseconds.
#ifndef LEASE_CHAOS_STORY_HPP
#define LEASE_CHAOS_STORY_HPP

#include "checker.hpp"

#include <boost/test/unit_test.hpp>

namespace chaos {

// Contenders 1 and 2 and one lease. Every call that is not told otherwise takes a millisecond.
struct Story {
    History history;
    std::int64_t last_id = 0;
    std::int64_t block = 0; // that the calls are in

    Story() { history.leases = 1; }

    Operation &add(int contender, Kind kind, Usec at, Outcome outcome, Token token,
                   Usec length = -1) {
        Operation operation;
        operation.kind = kind;
        operation.outcome = outcome;
        operation.contender = contender;
        operation.id = ++last_id;
        operation.transaction = block;
        operation.token = token;
        operation.length = length < 0 ? -1 : length * millisecond;
        operation.asked = at * millisecond;
        operation.answered = outcome == Outcome::unknown ? never : (at + 1) * millisecond;
        return history.operations.emplace_back(operation);
    }
    Operation &yes(int contender, Kind kind, Usec at, Token token, Usec length = -1) {
        return add(contender, kind, at, Outcome::yes, token, length);
    }
    void commit(int contender, Usec at, Outcome outcome = Outcome::yes) {
        history.transactions.push_back(
            {contender, block, outcome, at * millisecond,
             outcome == Outcome::unknown ? never : (at + 1) * millisecond});
        block = 0;
    }
    // The server's clock reads `offset` more from then on.
    void shift(Usec at, Usec offset) {
        history.shifts.push_back({at * millisecond, at * millisecond, offset * millisecond});
    }
    void expect(const std::map<Promise, int> &counts) const {
        std::map<Promise, int> found = count_by_promise(check(history));
        for (const auto &[promise, count] : counts)
            BOOST_TEST(found[promise] == count, name_of(promise) << ": " << found[promise]);
        for (const auto &[promise, count] : found)
            BOOST_TEST((counts.count(promise) == 1 || count == 0), "also: " << name_of(promise));
    }
};

// Contender 1 from 100 on for 100 ms, contender 2 from 300 on.
inline Story two_tenures() {
    Story story;
    story.yes(1, Kind::tried, 100, 10, 100);
    story.yes(2, Kind::acquired, 300, 20, 100);
    return story;
}

} // namespace chaos

#endif
