// Tests the changes of each step. A step must change nothing else.

#include "rows.hpp"

#include <vector>

using namespace lease;

namespace {

Row granted_to_bob(const Row *row, Usec at) {
    return row_after_grant(row, {"bob", "ops", 600, at + 600, 99, at});
}

} // namespace

BOOST_AUTO_TEST_SUITE(steps)

BOOST_AUTO_TEST_CASE(grant_of_a_new_row) {
    Row should;
    should.owner = "bob";
    should.expiry = now + 600;
    should.token = 99;
    should.granted_to = "ops";
    should.acquired_at = now;
    should.renewed_at = now;
    should.ttl = 600;
    should.grants = 1;
    BOOST_TEST(differences(granted_to_bob(nullptr, now), should) == "");
    const Row blank; // inserted manually, with only a name
    BOOST_TEST(differences(granted_to_bob(&blank, now), should) == "");
}

// The changes of `row` by each grant. The caller adds the counters and the last tenure.
static Row as_granted_to_bob(Row row, Usec at) {
    row.owner = "bob";
    row.expiry = at + 600;
    row.token = 99;
    row.granted_to = "ops";
    row.acquired_at = at;
    row.renewed_at = at;
    row.ttl = 600;
    row.session_pid.reset();
    row.session_start.reset();
    row.min_margin.reset();
    ++row.grants;
    return row;
}

BOOST_AUTO_TEST_CASE(grant_over_an_expired_tenure) {
    for (const Usec end : {before_all_time, Usec{-1}, now - 1, now}) {
        const Row row = with_expiry(held_row(), end);
        Row should = as_granted_to_bob(row, now);
        should.takeovers = 5;
        should.last_owner = "alice";
        should.last_end = TenureEnd::expired;
        BOOST_TEST(differences(granted_to_bob(&row, now), should) == "");
    }
}

// If the owner's own tenure has expired, the grant counts as a takeover, too.
BOOST_AUTO_TEST_CASE(grant_to_the_owner_that_expired) {
    const Row row = held_row();
    Row should = as_granted_to_bob(row, expiry);
    should.owner = "alice";
    should.takeovers = 5;
    should.last_owner = "alice";
    should.last_end = TenureEnd::expired;
    BOOST_TEST(differences(row_after_grant(&row, {"alice", "ops", 600, expiry + 600, 99, expiry}),
                           should) == "");
}

BOOST_AUTO_TEST_CASE(grant_after_a_release_is_no_takeover) {
    for (const TenureEnd how : {TenureEnd::released, TenureEnd::broken}) {
        Row row = cooling_row();
        row.last_end = how;
        BOOST_TEST(differences(granted_to_bob(&row, expiry), as_granted_to_bob(row, expiry)) == "");
    }
}

BOOST_AUTO_TEST_CASE(grant_of_unusual_rows_is_no_takeover) {
    const Row owner_without_expiry = with_expiry(held_row(), std::nullopt);
    const Row neither = with_expiry(cooling_row(), std::nullopt);
    Row bare = with_expiry(cooling_row(), before_all_time);
    bare.granted_to.reset();
    bare.acquired_at.reset();
    bare.renewed_at.reset();
    bare.ttl.reset();
    bare.min_margin.reset();
    bare.last_owner.reset();
    bare.last_end.reset();
    bare.token = -70;
    for (const Row &row : {owner_without_expiry, neither, bare})
        BOOST_TEST(differences(granted_to_bob(&row, now), as_granted_to_bob(row, now)) == "");
}

BOOST_AUTO_TEST_CASE(counts_stop_at_their_maximum) {
    Row row = held_row();
    row.grants = full_count - 1;
    row.takeovers = full_count - 1;
    Row next = granted_to_bob(&row, expiry);
    BOOST_TEST(next.grants == full_count);
    BOOST_TEST(next.takeovers == full_count);
    next = granted_to_bob(&next, expiry + 600);
    BOOST_TEST(next.grants == full_count);
    BOOST_TEST(next.takeovers == full_count);

    row.grants = -3; // set manually
    BOOST_TEST(granted_to_bob(&row, expiry).grants == -2);
}

BOOST_AUTO_TEST_CASE(extension) {
    Row nearly_empty;
    nearly_empty.owner = "alice";
    nearly_empty.expiry = expiry;
    for (const Row &row : {held_row(), nearly_empty}) {
        Row should = row;
        should.expiry = now + 600;
        should.renewed_at = now;
        should.ttl = 600;
        should.min_margin = expiry - now;
        BOOST_TEST(differences(row_after_extension(row, 600, now + 600, now), should) == "");
    }
}

BOOST_AUTO_TEST_CASE(extension_keeps_the_least_margin) {
    const auto margin = [](std::optional<Usec> before, std::optional<Usec> end, Usec at) {
        Row row = with_expiry(held_row(), end);
        row.min_margin = before;
        return told(row_after_extension(row, 600, at + 600, at).min_margin);
    };
    BOOST_TEST(margin(std::nullopt, expiry, expiry - 1) == "1");
    BOOST_TEST(margin(std::nullopt, expiry, acquired) == "4000");
    BOOST_TEST(margin(1999, expiry, now) == "1999");
    BOOST_TEST(margin(2000, expiry, now) == "2000");
    BOOST_TEST(margin(2001, expiry, now) == "2000");
    BOOST_TEST(margin(-7, expiry, now) == "-7");

    // If the margin cannot be computed, the shortest one stays.
    BOOST_TEST(margin(std::nullopt, after_all_time, now) == "NULL");
    BOOST_TEST(margin(8, after_all_time, now) == "8");
    BOOST_TEST(margin(after_all_time, timestamp_end, now) == told(after_all_time));
    BOOST_TEST(margin(std::nullopt, timestamp_end - 1, now) == told(timestamp_end - 1 - now));
    const Usec stone_age = -211813488000000000; // the server's first timestamp, in 4714 BC
    BOOST_TEST(margin(std::nullopt, timestamp_end - 1, stone_age) == "NULL");
    BOOST_TEST(margin(8, timestamp_end - 1, stone_age) == "8");
}

// The last ttl of the holder counts, so a shorter ttl leads to an earlier expiry.
BOOST_AUTO_TEST_CASE(extension_may_shorten) {
    BOOST_TEST(told(row_after_extension(held_row(), 1, now + 1, now).expiry) == told(now + 1));
}

BOOST_AUTO_TEST_CASE(end_of_a_tenure) {
    for (const TenureEnd how : {TenureEnd::released, TenureEnd::broken}) {
        for (const Usec free_from : {now, expiry, expiry + 600}) {
            const Row row = held_row();
            Row should = row;
            should.owner.reset();
            should.expiry = free_from;
            should.session_pid.reset();
            should.session_start.reset();
            should.last_owner = "alice";
            should.last_end = how;
            const Row next = row_after_end(row, how, free_from);
            BOOST_TEST(differences(next, should) == "");
            BOOST_TEST(state_at(&next, free_from) == State::available);
            BOOST_TEST(state_at(&next, free_from - 1) == State::cooling);
        }
    }
}

// No tenure ends here, so the row keeps the end of the last one.
BOOST_AUTO_TEST_CASE(end_of_a_cooling_time) {
    const Row row = cooling_row();
    BOOST_TEST(differences(row_after_end(row, TenureEnd::broken, now), with_expiry(row, now)) ==
               "");
}

BOOST_AUTO_TEST_CASE(keep_counts_from_the_grant) {
    const auto free_from = [](std::optional<Usec> acquired_at, std::optional<Usec> keep, Usec at) {
        Row row = held_row();
        row.acquired_at = acquired_at;
        return told(available_after_release(row, keep, at));
    };
    BOOST_TEST(free_from(1000, std::nullopt, 3000) == "3000");
    BOOST_TEST(free_from(1000, 0, 3000) == "3000");
    BOOST_TEST(free_from(1000, 2001, 3000) == "3001");
    BOOST_TEST(free_from(1000, 2000, 3000) == "3000");
    BOOST_TEST(free_from(1000, 1999, 3000) == "3000");
    BOOST_TEST(free_from(1000, 9000, 3000) == "10000"); // beyond the expiry, too
    BOOST_TEST(free_from(3000, 0, 3000) == "3000");

    BOOST_TEST(free_from(4000, 10, 3000) == "4010"); // the clock has been set back since
    BOOST_TEST(free_from(4000, 0, 3000) == "4000");
    BOOST_TEST(free_from(4000, std::nullopt, 3000) == "3000");

    BOOST_TEST(free_from(std::nullopt, 10, 3000) == "3010");
    BOOST_TEST(free_from(std::nullopt, 0, 3000) == "3000");
    BOOST_TEST(free_from(before_all_time, 10, 3000) == "3000");

    BOOST_TEST(free_from(1000, timestamp_end - 1001, 3000) == told(timestamp_end - 1));
    BOOST_TEST(free_from(1000, timestamp_end - 1000, 3000) == "NULL");
    BOOST_TEST(free_from(1000, after_all_time, 3000) == "NULL");
    BOOST_TEST(free_from(after_all_time, 0, 3000) == "NULL");
    BOOST_TEST(free_from(after_all_time, 1, 3000) == "NULL");
    BOOST_TEST(free_from(after_all_time, std::nullopt, 3000) == "3000");
}

BOOST_AUTO_TEST_CASE(a_tenure_that_was_taken_from_its_session_must_not_come_back) {
    const Row row = row_after_attach(held_row(), 7, 50);
    const Row released = row_after_end(row, TenureEnd::released, 200);
    const Row taken = row_after_async_release(row, 200);
    BOOST_TEST((state_at(&taken, 200) == State::available));
    BOOST_TEST(!taken.session_pid.has_value());
    BOOST_TEST(!surely_expires_by(&taken, timestamp_end));
    BOOST_TEST(surely_expires_by(&released, timestamp_end));
    BOOST_TEST(surely_expires_by(&row, timestamp_end));
}

BOOST_AUTO_TEST_SUITE_END()

BOOST_AUTO_TEST_SUITE(loss)

BOOST_AUTO_TEST_CASE(a_crash_may_undo_the_end_of_a_tenure) {
    // Renewed at 2000 for 3100
    const Row released = row_after_end(held_row(), TenureEnd::released, 2500);
    BOOST_TEST(surely_expires_by(&released, 5100));
    BOOST_TEST(!surely_expires_by(&released, 5099));
    BOOST_TEST(surely_expires_by(nullptr, before_all_time));

    const Row infinite = with_expiry(held_row(), after_all_time);
    BOOST_TEST(!surely_expires_by(&infinite, 5100));
    Row inserted_manually;
    BOOST_TEST(!surely_expires_by(&inserted_manually, 5100));
    inserted_manually.renewed_at = after_all_time;
    inserted_manually.ttl = 1;
    BOOST_TEST(!surely_expires_by(&inserted_manually, 5100));
}

BOOST_AUTO_TEST_SUITE_END()
