// The checker finds fenced writes that are lost, out of order or made with a wrong token.
#include "story.hpp"

#include <boost/test/unit_test.hpp>

#include <utility>

using namespace chaos;

BOOST_AUTO_TEST_SUITE(checker)

// Two tenures, two writes each.
static Story writes() {
    Story story = two_tenures();
    for (const auto &[contender, token] : {std::pair(1, 10), std::pair(2, 20)})
        for (int i = 0; i < 2; i++) {
            story.block = 10 * contender + i;
            const Usec at = contender == 1 ? 150 : 350;
            const Operation &write = story.yes(contender, Kind::wrote, at, token);
            const auto number = static_cast<std::int64_t>(story.history.writes.size()) + 1;
            story.history.writes.push_back({0, number, token, contender, write.id, number - 1});
            story.commit(contender, at + 1);
        }
    return story;
}

BOOST_AUTO_TEST_CASE(finds_a_write_after_the_first_one_of_a_later_tenure) {
    Story story = writes();
    story.expect({});
    std::swap(story.history.writes[1].number, story.history.writes[2].number);
    std::swap(story.history.writes[1].before, story.history.writes[2].before);
    story.expect({{Promise::writes_in_order, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_lost_update) {
    Story story = writes();
    story.history.writes[3].before = 2; // of its own tenure: two sessions may be at it
    story.expect({});
    story.history.writes[3].before = 1;
    story.expect({{Promise::no_lost_update, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_token_of_somebody_else) {
    Story story = writes();
    story.history.writes[3].token = 30;
    story.expect({{Promise::own_token, 1}});
}

BOOST_AUTO_TEST_CASE(accepts_the_token_of_a_grant_whose_answer_was_lost) {
    Story story;
    story.history.writes.push_back({0, 1, 10, 1, 3, 0});
    story.add(1, Kind::tried, 100, Outcome::unknown, 0, 100);
    story.expect({{Promise::own_token, 1}}); // the contender cannot know the token yet
    story.yes(1, Kind::looked, 110, 10);
    story.expect({});
    story.history.operations[0].outcome = Outcome::no;
    story.expect({{Promise::own_token, 1}, {Promise::all_or_none, 1}});
}

BOOST_AUTO_TEST_CASE(finds_writes_that_are_lost_or_there_twice_or_were_rolled_back) {
    Story story = writes();
    story.history.writes.pop_back();
    story.expect({{Promise::nothing_lost, 1}});
    story.history.transactions.back() = {2, 21, Outcome::unknown, 351 * millisecond, never};
    story.expect({});
    story = writes();
    story.history.transactions.back().outcome = Outcome::no;
    story.expect({{Promise::nothing_lost, 1}});
    story = writes();
    story.history.writes.push_back(story.history.writes.back());
    story.expect({{Promise::nothing_lost, 2}}); // in the wrong place, too
}

BOOST_AUTO_TEST_SUITE_END()
