// Checks the keeper's action for a row, shortly before and after each boundary in time. A row that
// the keeper renews in time never expires.

#include "unit.hpp"

using namespace lease;

namespace lease {

inline std::ostream &operator<<(std::ostream &out, KeeperAction action) {
    constexpr const char *names[] = {"none", "renew", "release", "detach"};
    return out << names[static_cast<int>(action)];
}

} // namespace lease

namespace {

constexpr Usec granted_at = 10000;
constexpr Usec ttl = 6000;
constexpr Usec expiry = granted_at + ttl;
constexpr Usec due = granted_at + ttl / 3;

Row attached_row() {
    Row row;
    row.owner = "alice";
    row.expiry = expiry;
    row.token = 70;
    row.acquired_at = granted_at;
    row.renewed_at = granted_at;
    row.ttl = ttl;
    row.session_pid = 4711;
    row.session_start = 900;
    return row;
}

} // namespace

BOOST_AUTO_TEST_SUITE(keeper_actions)

BOOST_AUTO_TEST_CASE(a_third_of_the_ttl) {
    const Row row = attached_row();
    BOOST_TEST(*renewal_due_at(row) == due);
    BOOST_TEST(keeper_action(row, true, granted_at) == KeeperAction::none);
    BOOST_TEST(keeper_action(row, true, due - ttl / 20 - 1) == KeeperAction::none);
    BOOST_TEST(keeper_action(row, true, due - ttl / 20) == KeeperAction::renew);
    BOOST_TEST(keeper_action(row, true, due) == KeeperAction::renew);
    BOOST_TEST(keeper_action(row, true, expiry - 1) == KeeperAction::renew);
}

BOOST_AUTO_TEST_CASE(expired_tenure_is_never_renewed) {
    const Row row = attached_row();
    for (const bool lives : {true, false}) {
        BOOST_TEST(keeper_action(row, lives, expiry) == KeeperAction::detach);
        BOOST_TEST(keeper_action(row, lives, expiry + 1) == KeeperAction::detach);
        BOOST_TEST(keeper_action(row, lives, after_all_time) == KeeperAction::detach);
    }
}

BOOST_AUTO_TEST_CASE(session_has_ended) {
    const Row row = attached_row();
    for (const Usec now : {before_all_time, Usec{0}, granted_at, due, expiry - 1})
        BOOST_TEST(keeper_action(row, false, now) == KeeperAction::release);
}

BOOST_AUTO_TEST_CASE(released_and_broken) {
    const Row row = row_after_end(attached_row(), TenureEnd::released, due);
    BOOST_TEST(!row.session_pid.has_value());
    BOOST_TEST(!row.session_start.has_value());
    // A session was set manually in a cooling or free row.
    Row by_hand = row;
    by_hand.session_pid = 4711;
    for (const bool lives : {true, false}) {
        BOOST_TEST(keeper_action(by_hand, lives, due - 1) == KeeperAction::detach);
        BOOST_TEST(keeper_action(by_hand, lives, due) == KeeperAction::detach);
    }
    by_hand.expiry.reset();
    BOOST_TEST(keeper_action(by_hand, true, due) == KeeperAction::detach);
}

BOOST_AUTO_TEST_CASE(inserted_manually) {
    Row row = attached_row();
    row.expiry.reset();
    BOOST_TEST(keeper_action(row, true, due) == KeeperAction::detach);
    BOOST_TEST(!renewal_due_at(row).has_value());

    row = attached_row();
    row.ttl.reset();
    BOOST_TEST(!renewal_due_at(row).has_value());
    BOOST_TEST(keeper_action(row, true, expiry - 1) == KeeperAction::none);
    BOOST_TEST(keeper_action(row, true, expiry) == KeeperAction::detach);

    for (const Usec bad : {Usec{0}, Usec{-1}, -ttl, before_all_time}) {
        row.ttl = bad;
        BOOST_TEST(!renewal_due_at(row).has_value());
        BOOST_TEST(keeper_action(row, true, expiry - 1) == KeeperAction::none);
    }
    row.ttl = after_all_time; // its renewal would not be a valid timestamp
    BOOST_TEST(keeper_action(row, true, granted_at) == KeeperAction::renew);
    row.expiry = timestamp_end - 1;
    BOOST_TEST(keeper_action(row, true, granted_at) == KeeperAction::none);

    row = attached_row();
    for (const Usec far : {timestamp_end, after_all_time}) {
        row.expiry = far;
        BOOST_TEST(!renewal_due_at(row).has_value());
        BOOST_TEST(keeper_action(row, true, granted_at) == KeeperAction::none);
        BOOST_TEST(keeper_action(row, false, granted_at) == KeeperAction::release);
    }
    row.expiry = before_all_time;
    BOOST_TEST(keeper_action(row, true, granted_at) == KeeperAction::detach);
}

// Rounds start when the earliest row is due, or up to a quarter of the ttl later.
BOOST_AUTO_TEST_CASE(rounds_in_time_lose_nothing) {
    for (Usec length : {Usec{1}, Usec{7}, Usec{100}, Usec{30000000}, Usec{86400000000}}) {
        Row row = attached_row();
        row.ttl = length;
        row.expiry = granted_at + length;
        Usec now = granted_at;
        for (int round = 0; round < 100; round++) {
            now = *renewal_due_at(row) + (round % 3) * length / 8;
            if (now < *row.expiry)
                BOOST_TEST(keeper_action(row, true, now) == KeeperAction::renew);
            BOOST_TEST((now < *row.expiry || length < 7));
            row = row_after_extension(row, length, now + length, now);
        }
    }
}

BOOST_AUTO_TEST_CASE(attached_and_detached) {
    Row row = row_after_attach(row_after_detach(attached_row()), 1, 2);
    BOOST_TEST(*row.session_pid == 1);
    BOOST_TEST(*row.session_start == 2);
    BOOST_TEST(*row.expiry == expiry);
    row = row_after_extension(row, 2 * ttl, expiry + ttl, due);
    BOOST_TEST(*row.session_pid == 1);
    row = row_after_grant(&row, {"bob", "ops", ttl, expiry + 2 * ttl, 99, expiry + ttl});
    BOOST_TEST(!row.session_pid.has_value());
    BOOST_TEST(!row.session_start.has_value());
}

BOOST_AUTO_TEST_SUITE_END()
