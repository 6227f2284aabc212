// The checker finds fenced writes that are lost, out of order or made with a wrong token.
#include "history_builder.hpp"

#include <boost/test/unit_test.hpp>

#include <utility>

using namespace chaos;

BOOST_AUTO_TEST_SUITE(checker)

// Two tenures, two writes each.
static HistoryBuilder writes() {
    HistoryBuilder builder = two_tenures();
    for (const auto &[contender, token] : {std::pair(1, 10), std::pair(2, 20)})
        for (int i = 0; i < 2; i++) {
            builder.transaction = 10 * contender + i;
            const Usec at = contender == 1 ? 150 : 350;
            const Operation &write = builder.ok(contender, Kind::write, at, token);
            const auto number = static_cast<std::int64_t>(builder.history.writes.size()) + 1;
            builder.history.writes.push_back({0, number, token, contender, write.id, number - 1});
            builder.commit(contender, at + 1);
        }
    return builder;
}

BOOST_AUTO_TEST_CASE(finds_a_stale_write) {
    HistoryBuilder builder = writes();
    builder.expect({});
    std::swap(builder.history.writes[1].number, builder.history.writes[2].number);
    std::swap(builder.history.writes[1].writes_seen, builder.history.writes[2].writes_seen);
    builder.expect({{Property::writes_in_order, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_lost_update) {
    HistoryBuilder builder = writes();
    // A write may miss another of the same tenure, because two sessions can share a tenure.
    builder.history.writes[3].writes_seen = 2;
    builder.expect({});
    builder.history.writes[3].writes_seen = 1;
    builder.expect({{Property::no_lost_update, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_token_that_the_writer_was_not_granted) {
    HistoryBuilder builder = writes();
    builder.history.writes[3].token = 30;
    builder.expect({{Property::writer_owns_token, 1}});
}

BOOST_AUTO_TEST_CASE(accepts_the_token_of_a_grant_whose_response_was_lost) {
    HistoryBuilder builder;
    builder.history.writes.push_back({0, 1, 10, 1, 3, 0});
    builder.add(1, Kind::try_acquire, 100, Outcome::unknown, 0, 100);
    builder.expect({{Property::writer_owns_token, 1}}); // the contender cannot know the token yet
    builder.ok(1, Kind::read_token, 110, 10);
    builder.expect({});
    builder.history.operations[0].outcome = Outcome::denied;
    builder.expect({{Property::writer_owns_token, 1}, {Property::all_or_none, 1}});
}

BOOST_AUTO_TEST_CASE(finds_lost_duplicated_and_aborted_writes) {
    HistoryBuilder builder = writes();
    builder.history.writes.pop_back();
    builder.expect({{Property::writes_exactly_once, 1}});
    builder.history.transactions.back() = {2, 21, Outcome::unknown, 351 * millisecond, never};
    builder.expect({});
    builder = writes();
    builder.history.transactions.back().outcome = Outcome::denied;
    builder.expect({{Property::writes_exactly_once, 1}});
    builder = writes();
    builder.history.writes.push_back(builder.history.writes.back());
    builder.expect({{Property::writes_exactly_once, 2}}); // the duplicate is also out of position
}

BOOST_AUTO_TEST_SUITE_END()
