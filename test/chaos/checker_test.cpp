// Unit tests of the checker: it must find the violations in small synthetic histories, and report
// no false positives. Times are in milliseconds.
#include "history_builder.hpp"

#include <boost/test/unit_test.hpp>

#include <utility>

using namespace chaos;

BOOST_AUTO_TEST_SUITE(checker)

BOOST_AUTO_TEST_CASE(accepts_a_valid_history) {
    HistoryBuilder().expect({});
    HistoryBuilder builder = two_tenures();
    builder.ok(1, Kind::read_token, 150, 10);
    builder.ok(1, Kind::renew, 199, 10, 50);
    builder.add(1, Kind::renew, 260, Outcome::denied, 0, 50);
    builder.ok(2, Kind::release, 310, 20, 100);
    builder.ok(1, Kind::try_acquire, 400, 30, 10);
    builder.expect({});
}

BOOST_AUTO_TEST_CASE(finds_overlapping_tenures) {
    HistoryBuilder builder = two_tenures();
    // The tenure can expire at 301, just as the second grant completes.
    builder.ok(1, Kind::renew, 150, 10, 151);
    builder.expect({});
    builder.history.operations.back().duration += 1;
    builder.expect({{Property::mutual_exclusion, 1}});
    // There is no violation if the first tenure may have ended in another way.
    for (const auto &[kind, outcome] :
         {std::pair(Kind::release, Outcome::ok), std::pair(Kind::release, Outcome::unknown),
          std::pair(Kind::break_lease, Outcome::ok),
          std::pair(Kind::break_lease, Outcome::unknown)}) {
        HistoryBuilder ended = builder;
        ended.add(1, kind, 200, outcome, kind == Kind::break_lease ? 0 : 10);
        ended.expect({});
    }
    builder.ok(1, Kind::attach, 160, 10);
    builder.expect({});
}

BOOST_AUTO_TEST_CASE(counts_a_renewal_only_if_it_committed) {
    for (const Outcome outcome : {Outcome::ok, Outcome::denied, Outcome::unknown}) {
        HistoryBuilder builder = two_tenures();
        builder.transaction = 1;
        builder.ok(1, Kind::renew, 150, 10, 500);
        builder.commit(1, 152, outcome);
        builder.expect({{Property::mutual_exclusion, outcome == Outcome::ok ? 1 : 0}});
    }
    HistoryBuilder rolled_back = two_tenures();
    rolled_back.transaction = 1;
    rolled_back.ok(1, Kind::renew, 150, 10, 500).rolled_back = true;
    rolled_back.commit(1, 152);
    rolled_back.expect({});
}

BOOST_AUTO_TEST_CASE(accepts_a_transaction_reading_its_own_writes) {
    HistoryBuilder builder = two_tenures();
    builder.transaction = 1;
    builder.ok(1, Kind::try_acquire, 110, 10, 20);
    builder.add(1, Kind::fence, 140, Outcome::denied, 10); // the transaction never commits
    builder.expect({});
    HistoryBuilder released = two_tenures();
    released.transaction = 1;
    released.ok(1, Kind::release, 110, 0);
    released.add(1, Kind::fence, 120, Outcome::denied, 10);
    released.expect({});
}

BOOST_AUTO_TEST_CASE(judges_expiry_by_the_server_clock) {
    HistoryBuilder builder = two_tenures();
    builder.history.operations.pop_back();
    builder.ok(2, Kind::try_acquire, 150, 20, 100);
    builder.expect({{Property::mutual_exclusion, 1}});
    builder.jump_clock(140, 60);
    builder.expect({});
    builder.history.clock_jumps.back().offset = 40 * millisecond;
    builder.expect({{Property::mutual_exclusion, 1}});
    // The tenure expired while the clock was ahead.
    builder.jump_clock(151, 0);
    builder.history.clock_jumps.front().offset = 60 * millisecond;
    builder.expect({});
}

BOOST_AUTO_TEST_CASE(finds_a_tenure_observed_after_a_later_grant) {
    HistoryBuilder builder = two_tenures();
    builder.ok(1, Kind::attach, 110, 10);
    builder.ok(1, Kind::read_token, 301, 10); // invoked just as the second grant completes
    builder.expect({});
    builder.history.operations.back().invoked += 1;
    builder.expect({{Property::mutual_exclusion, 1}});
    builder.history.operations.back().kind = Kind::watch;
    builder.history.operations.back().contender = 3;
    builder.expect({{Property::mutual_exclusion, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_tenure_observed_after_expiry_or_release) {
    HistoryBuilder builder = two_tenures();
    builder.ok(1, Kind::renew, 201, 10, 20); // invoked at the latest possible expiry
    builder.expect({});
    builder.history.operations.back().invoked += 1;
    builder.expect({{Property::no_resurrection, 1}});
    builder.jump_clock(150, -50); // delays the expiry
    builder.expect({});

    HistoryBuilder released = two_tenures();
    released.ok(1, Kind::release, 150, 10);
    released.ok(1, Kind::read_token, 160, 10);
    released.expect({{Property::no_resurrection, 1}});
    // A crash may have lost the release.
    released.history.crashes = {{149 * millisecond, 170 * millisecond}};
    released.expect({});
}

// Models a lease_try_all that reports failure, but keeps one of the leases.
BOOST_AUTO_TEST_CASE(finds_a_lease_held_after_a_failed_acquisition) {
    HistoryBuilder builder = two_tenures();
    builder.add(3, Kind::try_acquire, 400, Outcome::failed, 0, 100);
    builder.add(3, Kind::read_token, 410, Outcome::denied, 0);
    builder.expect({});
    builder.ok(3, Kind::read_token, 420, 30);
    builder.expect({{Property::all_or_none, 1}});
    builder.history.operations[2].outcome = Outcome::unknown;
    builder.expect({});
}

// The successor gets the next token and inherits the TTL.
BOOST_AUTO_TEST_CASE(accepts_a_hand_over) {
    HistoryBuilder builder;
    builder.ok(1, Kind::try_acquire, 100, 10, 100);
    builder.ok(1, Kind::release, 150, 10);
    builder.ok(2, Kind::try_acquire, 150, 20, 100);
    builder.ok(2, Kind::read_token, 240, 20);
    builder.expect({});
    builder.ok(1, Kind::renew, 160, 10, 100);
    builder.expect({{Property::mutual_exclusion, 1}, {Property::no_resurrection, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_holder_that_is_denied) {
    for (const Kind kind :
         {Kind::renew, Kind::read_token, Kind::release, Kind::fence, Kind::try_acquire}) {
        HistoryBuilder builder = two_tenures();
        Operation &denied = builder.add(1, kind, 150, Outcome::denied, 0);
        builder.expect({{Property::no_false_denial, 1}});
        denied.token = 9; // another tenure
        builder.expect({});
        denied.token = 10;
        denied.completed = 200 * millisecond; // the tenure may have expired by then
        builder.expect({});
    }
    HistoryBuilder back = two_tenures();
    back.add(1, Kind::read_token, 150, Outcome::denied, 0);
    back.jump_clock(120, 100); // the lease expires, so another owner may have acquired it
    back.jump_clock(130, 0);
    back.expect({});
    HistoryBuilder builder = two_tenures();
    // A try with an unknown outcome may shorten the tenure at any later time.
    builder.add(1, Kind::try_acquire, 120, Outcome::unknown, 0, 1);
    builder.add(1, Kind::read_token, 150, Outcome::denied, 0);
    builder.expect({});
}

BOOST_AUTO_TEST_CASE(accepts_a_grant_lost_in_a_crash_only_with_a_recovery_period) {
    HistoryBuilder builder = two_tenures();
    builder.add(1, Kind::renew, 150, Outcome::denied, 0);
    builder.history.recovery_grace = 100 * millisecond;
    builder.expect({{Property::no_false_denial, 1}});
    builder.history.crashes = {{120 * millisecond, 130 * millisecond}};
    builder.expect({});
    builder.history.recovery_grace = 0;
    builder.expect({{Property::no_false_denial, 1}});
}

BOOST_AUTO_TEST_CASE(accepts_an_attached_lease_ending_with_its_session) {
    for (const bool attaches : {true, false}) {
        HistoryBuilder builder;
        builder.ok(1, Kind::try_acquire, 100, 10, 100);
        // This can happen if the lease expires before lease_token runs, and the clock then jumps
        // back.
        builder.add(1, attaches ? Kind::attach : Kind::renew, 110, Outcome::unknown, 0).completed =
            111 * millisecond;
        builder.ok(1, Kind::renew, 120, 10, 100);
        builder.add(3, Kind::watch, 130, Outcome::denied, 0);
        builder.expect({{Property::no_false_denial, attaches ? 0 : 1}});
    }
}

BOOST_AUTO_TEST_CASE(finds_a_watcher_that_sees_no_holder) {
    HistoryBuilder builder;
    builder.ok(1, Kind::try_acquire, 100, 10, 50);
    builder.ok(1, Kind::renew, 110, 10, 100);
    const std::size_t watch = builder.history.operations.size();
    builder.add(3, Kind::watch, 109, Outcome::denied, 0).completed = 115 * millisecond;
    builder.expect({{Property::no_false_denial, 1}});
    HistoryBuilder open = builder; // an uncommitted grant is invisible to other sessions
    open.transaction = 1;
    open.history.operations[0].transaction = 1;
    open.commit(1, 109);
    open.expect({});
    HistoryBuilder broken = builder; // a break between the grant and the watch
    broken.add(9, Kind::break_lease, 105, Outcome::unknown, 0).completed = 106 * millisecond;
    broken.expect({});
    HistoryBuilder own = builder; // the holder's transaction may have shortened the tenure
    own.history.operations[watch].contender = 1;
    own.history.operations[watch].transaction = 1;
    own.expect({});
    own.history.operations[watch].transaction = 0;
    own.expect({{Property::no_false_denial, 1}});
    // An aborted renewal does not affect the time before its invocation.
    HistoryBuilder later = builder;
    later.transaction = 1;
    later.ok(1, Kind::renew, 120, 10, 100);
    later.commit(1, 122, Outcome::denied);
    later.jump_clock(118, 1);
    later.expect({{Property::no_false_denial, 1}});
    builder.history.operations[watch].completed = 210 * millisecond;
    builder.expect({});
    builder.history.operations[watch].invoked = 99 * millisecond;
    builder.expect({});
}

// The renewal shortens the tenure, and completes only after the new expiry.
BOOST_AUTO_TEST_CASE(accepts_an_expiry_caused_by_a_renewal_in_flight) {
    HistoryBuilder builder;
    builder.ok(1, Kind::try_acquire, 100, 10, 100);
    Operation &renewal = builder.ok(1, Kind::renew, 110, 10, 20);
    renewal.completed = 160 * millisecond;
    builder.add(3, Kind::watch, 140, Outcome::denied, 0);
    builder.expect({});
    builder.history.operations[1].duration = 50 * millisecond;
    builder.expect({{Property::no_false_denial, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_grant_during_cooling) {
    HistoryBuilder builder = two_tenures();
    builder.ok(1, Kind::release, 110, 10, 201); // cooling until at least 301
    builder.expect({});
    builder.history.operations.back().duration += 1;
    builder.expect({{Property::cooling_respected, 1}});
    // Cooling must survive a crash.
    builder.history.crashes = {{120 * millisecond, 130 * millisecond}};
    builder.expect({{Property::cooling_respected, 1}});
    builder.ok(9, Kind::break_lease, 299, 0);
    builder.expect({});

    // `keep` counts from the acquisition, which may be an earlier call whose response was lost.
    HistoryBuilder lost;
    lost.add(1, Kind::acquire, 50, Outcome::unknown, 0, 100);
    lost.ok(1, Kind::try_acquire, 100, 10, 100);
    lost.ok(1, Kind::release, 110, 10, 202);
    lost.ok(2, Kind::acquire, 300, 20, 100);
    lost.expect({});
}

BOOST_AUTO_TEST_CASE(finds_tokens_that_do_not_increase) {
    HistoryBuilder builder = two_tenures();
    builder.history.operations.back().token = 9;
    builder.expect({{Property::monotonic_tokens, 1}});
    builder.history.operations.back().token = 10;
    builder.expect({{Property::monotonic_tokens, 1}});
    // A token can be reused if a crash aborted its first grant.
    builder.history.operations.front().transaction = 1;
    builder.transaction = 1;
    builder.commit(1, 102, Outcome::unknown);
    builder.expect({});
    builder.history.writes = {{0, 1, 10, 2, 3, 0}};
    builder.ok(2, Kind::write, 310, 10);
    builder.history.operations.back().id = 3;
    builder.expect({});
}

BOOST_AUTO_TEST_CASE(orders_a_grant_after_the_last_observation_of_the_previous_tenure) {
    HistoryBuilder builder;
    builder.ok(1, Kind::try_acquire, 100, 10, 100);
    builder.ok(2, Kind::acquire, 101, 20, 100).completed = 151 * millisecond;
    builder.ok(1, Kind::release, 150, 10);
    builder.add(2, Kind::read_token, 240, Outcome::denied, 20);
    builder.expect({{Property::no_false_denial, 1}});
    builder.history.operations[2].invoked = 120 * millisecond;
    builder.expect({});
}

BOOST_AUTO_TEST_CASE(accepts_a_read_of_the_old_tenure_until_the_grant_commits) {
    HistoryBuilder builder;
    builder.ok(1, Kind::try_acquire, 100, 10, 100);
    builder.ok(2, Kind::acquire, 195, 20, 100).completed = 206 * millisecond;
    builder.jump_clock(203, -60);
    builder.ok(3, Kind::watch, 204, 10); // after the second grant, but before its commit
    builder.jump_clock(250, 0);
    builder.ok(2, Kind::read_token, 290, 20);
    builder.expect({});
    // Unlike a read, a fence either precedes the grant or waits for its commit.
    builder.history.operations[2].kind = Kind::fence;
    builder.history.operations[2].contender = 1;
    builder.expect({{Property::no_resurrection, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_fence_that_did_not_hold) {
    HistoryBuilder builder = two_tenures();
    builder.transaction = 1;
    builder.ok(1, Kind::fence, 150, 10);
    builder.commit(1, 301);
    builder.expect({});
    builder.history.transactions.back().invoked += 1;
    builder.expect({{Property::fence_holds, 1}});
    builder.history.operations.back().rolled_back = true;
    builder.expect({});
    builder.history.operations.back().rolled_back = false;
    builder.history.transactions.back().outcome = Outcome::denied;
    builder.expect({});

    // The fenced transaction reacquires its expired lease, and commits the fence and grant
    // together.
    HistoryBuilder again;
    again.ok(1, Kind::try_acquire, 100, 10, 100);
    again.transaction = 1;
    again.ok(1, Kind::fence, 150, 10);
    again.ok(1, Kind::acquire, 300, 20, 100);
    again.commit(1, 310);
    again.expect({});
    again.ok(2, Kind::acquire, 305, 30, 100);
    again.expect({{Property::fence_holds, 1}, {Property::mutual_exclusion, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_lease_that_is_not_granted_after_healing) {
    HistoryBuilder builder = two_tenures();
    builder.history.healing = {250 * millisecond, 400 * millisecond};
    builder.expect({});
    builder.history.healing.from = 350 * millisecond;
    builder.expect({{Property::liveness, 1}});
}

BOOST_AUTO_TEST_CASE(finds_lost_wakeups) {
    HistoryBuilder builder;
    builder.history.baseline = {0, 100000 * millisecond};
    for (int i = 0; i < 20; i++) {
        builder.ok(1, Kind::try_acquire, 1000 * i, 10 + 2 * i, 900);
        builder.ok(2, Kind::acquire, 1000 * i + 10, 11 + 2 * i, 100).completed += 200 * millisecond;
        builder.ok(1, Kind::release, 1000 * i + 100, 10 + 2 * i);
    }
    builder.expect({});
    for (Operation &operation : builder.history.operations)
        if (operation.kind == Kind::acquire)
            operation.completed += 100 * millisecond;
    builder.expect({{Property::prompt_wakeup, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_try_that_overtakes_the_queue) {
    HistoryBuilder builder = two_tenures();
    builder.history.operations.back().invoked = 110 * millisecond;
    builder.ok(1, Kind::read_queue, 120, 0);
    builder.ok(1, Kind::release, 130, 10);
    builder.ok(1, Kind::try_acquire, 130, 15, 100);
    builder.expect({{Property::queue_fairness, 1}});
    // The observed waiter may have been another contender, which then gave up.
    builder.add(3, Kind::acquire, 119, Outcome::denied, 0, 100);
    builder.expect({});
}

BOOST_AUTO_TEST_CASE(finds_unexpected_errors_and_leaked_locks) {
    HistoryBuilder builder = two_tenures();
    builder.history.unexpected_errors.emplace_back("XX000");
    builder.history.leaked_locks.emplace_back("a lock");
    builder.expect({{Property::no_unexpected_errors, 1}, {Property::denied_try_is_free, 1}});
}

BOOST_AUTO_TEST_CASE(finds_a_denied_try_on_an_uncontended_lease) {
    HistoryBuilder builder = two_tenures();
    builder.history.uncontended_denials.push_back({400 * millisecond, 410 * millisecond});
    builder.expect({{Property::uncontended_try_succeeds, 1}});
    builder.jump_clock(405, -1);
    builder.expect({});
}

BOOST_AUTO_TEST_CASE(accepts_wasted_xids_only_if_they_are_rare) {
    HistoryBuilder builder = two_tenures();
    builder.history.wasted_xids = {"an XID"};
    builder.expect({});
    builder.history.wasted_xids.emplace_back("one more");
    builder.expect({{Property::denied_try_is_free, 2}});
    for (int i = 0; i < 1000; i++)
        builder.add(3, Kind::try_acquire, 110, Outcome::denied, 0);
    builder.expect({});
    builder.history.leaked_locks = {"a lock"};
    builder.expect({{Property::denied_try_is_free, 1}});
}

BOOST_AUTO_TEST_SUITE_END()
