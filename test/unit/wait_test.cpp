// Tests the length of a wait.
#include "unit.hpp"

using namespace lease;

BOOST_AUTO_TEST_SUITE(waits)

BOOST_AUTO_TEST_CASE(lengths) {
    constexpr Usec day = Usec{86400} * 1000000;
    BOOST_TEST(timeout_from_interval({0, 0, 0}).usec == 0);
    BOOST_TEST(timeout_from_interval({0, 0, 0}).error == DurationError::none);
    BOOST_TEST(timeout_from_interval({1, 0, 0}).usec == 30 * day);
    BOOST_TEST(timeout_from_interval({1, -29, 1}).usec == day + 1);
    BOOST_TEST(timeout_from_interval({1200, 0, 0}).usec == 36000 * day); // '100 years'
}

BOOST_AUTO_TEST_CASE(without_limit) {
    constexpr std::int32_t most = std::numeric_limits<std::int32_t>::max();
    for (const IntervalFields fields : {IntervalFields{0, most, 0}, IntervalFields{most, 0, 0},
                                        IntervalFields{most, most, after_all_time}}) {
        BOOST_TEST(timeout_from_interval(fields).error == DurationError::none);
        BOOST_TEST(timeout_from_interval(fields).usec == after_all_time);
    }
}

BOOST_AUTO_TEST_CASE(negative) {
    constexpr std::int32_t least = std::numeric_limits<std::int32_t>::min();
    BOOST_TEST(timeout_from_interval({0, 0, -1}).error == DurationError::negative);
    BOOST_TEST(timeout_from_interval({-1, 29, 0}).error == DurationError::negative);
    BOOST_TEST(timeout_from_interval({least, least, before_all_time}).error ==
               DurationError::negative);
}

BOOST_AUTO_TEST_SUITE_END()
