// Tests the states of a row: the times around an expiry, and rows that were inserted manually.

#include "rows.hpp"

#include <string_view>
#include <type_traits>
#include <vector>

using namespace lease;

namespace {

ClaimStatus claim_status(const Row &row, const Claim &claim, Usec at) {
    return claim_status_at(&row, claim, at);
}

constexpr std::optional<std::int64_t> no_token;

} // namespace

static_assert(std::is_trivially_copyable_v<Row> && std::is_trivially_copyable_v<Claim>);
static_assert(noexcept(state_at(nullptr, 0)) &&noexcept(claim_status_at(nullptr, Claim{}, 0)));
static_assert(noexcept(timestamp_after(0, 0)) &&noexcept(min_next_token(nullptr)));
static_assert(noexcept(row_after_grant(nullptr, {{}, {}, 0, 0, 0, 0})));
static_assert(noexcept(row_after_extension(Row{}, 0, 0, 0)) &&noexcept(
    row_after_end(Row{}, TenureEnd::broken, 0)));
static_assert(noexcept(available_after_release(Row{}, {}, 0)));

BOOST_AUTO_TEST_SUITE(state)

BOOST_AUTO_TEST_CASE(around_an_expiry) {
    const Row held = held_row();
    BOOST_TEST(state_at(&held, expiry - 1) == State::held);
    BOOST_TEST(state_at(&held, expiry) == State::available);
    BOOST_TEST(state_at(&held, expiry + 1) == State::available);

    const Row cooling = cooling_row();
    BOOST_TEST(state_at(&cooling, expiry - 1) == State::cooling);
    BOOST_TEST(state_at(&cooling, expiry) == State::available);
    BOOST_TEST(state_at(&cooling, expiry + 1) == State::available);
}

BOOST_AUTO_TEST_CASE(manually_inserted_rows) {
    const Row no_row_yet;
    const Row owner_without_expiry = with_expiry(held_row(), std::nullopt);
    const Row neither = with_expiry(cooling_row(), std::nullopt);
    const Row held_for_ever = with_expiry(held_row(), after_all_time);
    const Row cooling_for_ever = with_expiry(cooling_row(), after_all_time);
    const Row never_held = with_expiry(held_row(), before_all_time);
    const Row never_cooling = with_expiry(cooling_row(), before_all_time);
    for (const Usec at : {before_all_time, Usec{-1}, Usec{0}, now, timestamp_end - 1}) {
        BOOST_TEST(state_at(nullptr, at) == State::available);
        BOOST_TEST(state_at(&no_row_yet, at) == State::available);
        BOOST_TEST(state_at(&owner_without_expiry, at) == State::available);
        BOOST_TEST(state_at(&neither, at) == State::available);
        BOOST_TEST(state_at(&held_for_ever, at) == State::held);
        BOOST_TEST(state_at(&cooling_for_ever, at) == State::cooling);
        BOOST_TEST(state_at(&never_held, at) == State::available);
        BOOST_TEST(state_at(&never_cooling, at) == State::available);
    }
    BOOST_TEST(state_at(&held_for_ever, after_all_time) == State::available);
}

// An empty text is an owner, unlike NULL.
BOOST_AUTO_TEST_CASE(an_empty_owner_is_an_owner) {
    Row row = held_row();
    row.owner = "";
    BOOST_TEST(state_at(&row, now) == State::held);
    BOOST_TEST(claim_status(row, {"", no_token}, now) == ClaimStatus::holder);
    BOOST_TEST(claim_status(cooling_row(), {"", no_token}, now) == ClaimStatus::not_held);
}

BOOST_AUTO_TEST_CASE(exactly_one_of_three) {
    const std::vector<Usec> instants = {before_all_time,
                                        before_all_time + 1,
                                        -5001,
                                        -5000,
                                        -4999,
                                        -1,
                                        0,
                                        1,
                                        4999,
                                        5000,
                                        5001,
                                        timestamp_end - 1,
                                        timestamp_end,
                                        after_all_time - 1,
                                        after_all_time};
    std::vector<std::optional<Usec>> expiries(instants.begin(), instants.end());
    expiries.push_back(std::nullopt);
    for (const std::optional<Usec> end : expiries) {
        for (const bool owned : {true, false}) {
            const Row row = with_expiry(owned ? held_row() : cooling_row(), end);
            for (const Usec at : instants) {
                const bool held = owned && end && *end > at;
                const bool cooling = !owned && end && *end > at;
                const bool available = !end || *end <= at;
                BOOST_REQUIRE(held + cooling + available == 1);
                BOOST_TEST_CONTEXT("owned " << owned << ", expiry " << told(end) << ", at " << at) {
                    BOOST_TEST((state_at(&row, at) == State::held) == held);
                    BOOST_TEST((state_at(&row, at) == State::cooling) == cooling);
                    BOOST_TEST((state_at(&row, at) == State::available) == available);
                    const bool holder =
                        claim_status(row, {"alice", no_token}, at) == ClaimStatus::holder;
                    BOOST_TEST(holder == held);
                }
            }
        }
    }
}

BOOST_AUTO_TEST_SUITE_END()

BOOST_AUTO_TEST_SUITE(claims)

BOOST_AUTO_TEST_CASE(of_a_live_tenure) {
    const Row row = held_row();
    for (const Usec at : {before_all_time, acquired, now, expiry - 1}) {
        BOOST_TEST(claim_status(row, {"alice", no_token}, at) == ClaimStatus::holder);
        BOOST_TEST(claim_status(row, {"alice", 70}, at) == ClaimStatus::holder);
        BOOST_TEST(claim_status(row, {"alice", 69}, at) == ClaimStatus::other_tenure);
        BOOST_TEST(claim_status(row, {"alice", 71}, at) == ClaimStatus::other_tenure);
        BOOST_TEST(claim_status(row, {"alice", 0}, at) == ClaimStatus::other_tenure);
        BOOST_TEST(claim_status(row, {"bob", no_token}, at) == ClaimStatus::held_by_other);
        BOOST_TEST(claim_status(row, {"bob", 70}, at) == ClaimStatus::held_by_other);
        BOOST_TEST(claim_status(row, {"alice", no_token, false}, at) == ClaimStatus::other_role);
        BOOST_TEST(claim_status(row, {"alice", 70, false}, at) == ClaimStatus::other_role);
        BOOST_TEST(claim_status(row, {"alice", 69, false}, at) == ClaimStatus::other_role);
        BOOST_TEST(claim_status(row, {"bob", no_token, false}, at) == ClaimStatus::held_by_other);
    }
}

BOOST_AUTO_TEST_CASE(of_an_expired_tenure) {
    const Row row = held_row();
    for (const Usec at : {expiry, expiry + 1, after_all_time}) {
        BOOST_TEST(claim_status(row, {"alice", no_token}, at) == ClaimStatus::expired);
        BOOST_TEST(claim_status(row, {"alice", 70}, at) == ClaimStatus::expired);
        BOOST_TEST(claim_status(row, {"alice", 70, false}, at) == ClaimStatus::expired);
        BOOST_TEST(claim_status(row, {"alice", 69}, at) == ClaimStatus::not_held);
        BOOST_TEST(claim_status(row, {"bob", no_token}, at) == ClaimStatus::not_held);
        BOOST_TEST(claim_status(row, {"bob", 70}, at) == ClaimStatus::not_held);
    }
    const Row long_ago = with_expiry(held_row(), before_all_time);
    BOOST_TEST(claim_status(long_ago, {"alice", no_token}, before_all_time) ==
               ClaimStatus::expired);
}

BOOST_AUTO_TEST_CASE(without_a_holder) {
    const Claim claims[] = {{"alice", no_token}, {"alice", 70}, {"bob", no_token}, {"", 0}};
    const Row owner_without_expiry = with_expiry(held_row(), std::nullopt);
    const Row neither = with_expiry(cooling_row(), std::nullopt);
    const Row cooling = cooling_row();
    for (const Claim &claim : claims) {
        BOOST_TEST(claim_status_at(nullptr, claim, now) == ClaimStatus::not_held);
        BOOST_TEST(claim_status(Row{}, claim, now) == ClaimStatus::not_held);
        BOOST_TEST(claim_status(owner_without_expiry, claim, now) == ClaimStatus::not_held);
        BOOST_TEST(claim_status(neither, claim, now) == ClaimStatus::not_held);
        for (const Usec at : {expiry - 1, expiry, expiry + 1})
            BOOST_TEST(claim_status(cooling, claim, at) == ClaimStatus::not_held);
    }
}

BOOST_AUTO_TEST_CASE(of_a_tenure_without_expiry) {
    const Row row = with_expiry(held_row(), after_all_time);
    BOOST_TEST(claim_status(row, {"alice", no_token}, timestamp_end - 1) == ClaimStatus::holder);
    BOOST_TEST(claim_status(row, {"bob", no_token}, timestamp_end - 1) ==
               ClaimStatus::held_by_other);
}

BOOST_AUTO_TEST_CASE(owners_compare_byte_by_byte) {
    const std::string_view with_nul("a\0b", 3);
    Row row = held_row();
    for (const std::string_view owner :
         {std::string_view("alice"), with_nul, std::string_view("\xc3\xa9"),
          std::string_view("e\xcc\x81")}) {
        row.owner = owner;
        for (const std::string_view other :
             {std::string_view("alic"), std::string_view("alice "), std::string_view("Alice"),
              std::string_view("a"), std::string_view("a\0c", 3), std::string_view("e")})
            BOOST_TEST(claim_status(row, {other, no_token}, now) == ClaimStatus::held_by_other);
        BOOST_TEST(claim_status(row, {owner, no_token}, now) == ClaimStatus::holder);
    }
    row.owner = "\xc3\xa9"; // the composed and the decomposed character differ
    BOOST_TEST(claim_status(row, {"e\xcc\x81", no_token}, now) == ClaimStatus::held_by_other);
}

BOOST_AUTO_TEST_CASE(odd_tokens_are_matched_as_they_are) {
    Row row = held_row();
    for (const std::int64_t token : {std::numeric_limits<std::int64_t>::min(), std::int64_t{-1},
                                     std::int64_t{0}, last_token}) {
        row.token = token;
        BOOST_TEST(claim_status(row, {"alice", token}, now) == ClaimStatus::holder);
        BOOST_TEST(claim_status(row, {"alice", 70}, now) == ClaimStatus::other_tenure);
        BOOST_TEST(claim_status(row, {"alice", no_token}, now) == ClaimStatus::holder);
    }
}

BOOST_AUTO_TEST_SUITE_END()

BOOST_AUTO_TEST_SUITE(instants_and_tokens)

BOOST_AUTO_TEST_CASE(instant_after_borders) {
    const auto at = [](Usec from, Usec length) { return told(timestamp_after(from, length)); };
    BOOST_TEST(at(now, 0) == told(now));
    BOOST_TEST(at(now, 1) == told(now + 1));
    BOOST_TEST(at(-5000, 4000) == "-1000");
    BOOST_TEST(at(timestamp_end - 2, 1) == told(timestamp_end - 1));
    BOOST_TEST(at(timestamp_end - 1, 0) == told(timestamp_end - 1));
    BOOST_TEST(at(0, timestamp_end - 1) == told(timestamp_end - 1));
    BOOST_TEST(at(timestamp_end - 1, 1) == "NULL");
    BOOST_TEST(at(0, timestamp_end) == "NULL");
    BOOST_TEST(at(0, after_all_time) == "NULL");
    BOOST_TEST(at(1, after_all_time) == "NULL");
    BOOST_TEST(at(now, after_all_time) == "NULL");
    BOOST_TEST(at(timestamp_end - 1, after_all_time) == "NULL");
    BOOST_TEST(at(after_all_time, 0) == "NULL");
    BOOST_TEST(at(after_all_time, after_all_time) == "NULL");
    BOOST_TEST(at(-1, after_all_time) == "NULL");
    BOOST_TEST(at(before_all_time, after_all_time) == "-1");
}

BOOST_AUTO_TEST_CASE(the_end_of_timestamps) {
    // 294277-01-01 in microseconds since 2000-01-01: END_TIMESTAMP of the server.
    const std::int64_t days_to_end = 109203528 - 2451545; // Julian days
    BOOST_TEST(timestamp_end == days_to_end * 86400000000);
}

BOOST_AUTO_TEST_CASE(least_next_tokens) {
    const auto after = [](std::int64_t token) {
        Row row = held_row();
        row.token = token;
        return told(min_next_token(&row));
    };
    BOOST_TEST(told(min_next_token(nullptr)) == "1");
    BOOST_TEST(after(70) == "71");
    BOOST_TEST(after(0) == "1");
    BOOST_TEST(after(-1) == "0");
    BOOST_TEST(after(-70) == "-69");
    BOOST_TEST(after(std::numeric_limits<std::int64_t>::min()) ==
               told(std::numeric_limits<std::int64_t>::min() + 1));
    BOOST_TEST(after(last_token - 1) == told(last_token));
    BOOST_TEST(after(last_token) == "NULL");
}

BOOST_AUTO_TEST_SUITE_END()
