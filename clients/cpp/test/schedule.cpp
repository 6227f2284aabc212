// Tests what is specific to C++ in schedule(). clients/conformance has its rules.
#include "database.hpp"

#include <future>

namespace {

// Has a single period during the test, and retries immediately.
pg_lease::Schedule rarely(int attempts) {
    pg_lease::Schedule schedule(90 * 365 * 24h, attempts);
    schedule.zone = "UTC";
    schedule.retry_after = 0s;
    return schedule;
}

std::string outcomes() {
    return Database().sql("SELECT string_agg(concat_ws(': ', state, detail), ', '"
                          " ORDER BY name, attempt) FROM lease_runs");
}

} // namespace

static_assert(!std::is_constructible_v<pg_lease::Schedule, std::chrono::hours>);

BOOST_AUTO_TEST_CASE(a_schedule_throws_for_bad_options_and_after_close_but_not_after_stop) {
    const Leases leases;
    pg_lease::Schedule schedule = rarely(1);
    const auto call = [&] { leases.schedule("job", schedule, nothing); };
    BOOST_CHECK(throws("zero byte", [&] { leases.schedule({"a\0b", 3}, schedule, nothing); }));
    schedule.grace = 1h;
    BOOST_CHECK(throws("grace", call));
    schedule = rarely(0);
    BOOST_CHECK(throws("attempts", call));
    schedule = rarely(1);
    leases.stop();
    BOOST_CHECK_NO_THROW(call());
    leases.close();
    BOOST_CHECK(throws("closed", call));
    BOOST_CHECK_EQUAL(outcomes(), "");
}

BOOST_AUTO_TEST_CASE(a_schedule_logs_and_retries_any_exception_of_a_returned_future) {
    struct Unusual {};
    const Leases leases;
    pg_lease::Schedule schedule = rarely(3);
    std::vector<std::string> log;
    schedule.log = [&](const std::string &line) { log.push_back(line); };
    std::string key;
    leases.schedule("job", schedule, [&](const Lease &lease) {
        key = lease.run_key();
        return std::async(std::launch::async, [&] {
            if (lease.run_attempt() == 1)
                throw pg_lease::Error("denied", "42501");
            if (lease.run_attempt() == 2)
                throw Unusual();
            leases.stop();
        });
    });
    BOOST_CHECK_EQUAL(outcomes(), "failed: denied, failed: unknown exception, succeeded");
    const std::string failed = " of key \"" + key + R"(" of lease "job" has failed: )";
    BOOST_REQUIRE_EQUAL(log.size(), 2);
    BOOST_CHECK_EQUAL(log[0], "attempt 1" + failed + "denied");
    BOOST_CHECK_EQUAL(log[1], "attempt 2" + failed + "unknown exception");
}

BOOST_AUTO_TEST_CASE(close_records_the_failure_of_a_scheduled_job_that_returns_or_throws) {
    const Leases leases;
    std::atomic<int> started{0};
    const auto start = [&](const char *name, bool does_throw) {
        return std::async(std::launch::async, [&, name, does_throw] {
            leases.schedule(name, rarely(2), [&](const Lease &lease) {
                started++;
                eventually([&] { return lease.lost(); });
                if (does_throw)
                    throw std::runtime_error("interrupted");
            });
        });
    };
    auto returning = start("returns", false);
    auto throwing = start("throws", true);
    eventually([&] { return started == 2; });
    leases.close();
    BOOST_CHECK_EQUAL(outcomes(), "failed: lost lease \"returns\": the Leases object is closed, "
                                  "failed: interrupted");
    BOOST_CHECK_EQUAL(Database().sql("SELECT count(*) FROM leases WHERE state = 'held'"), "0");
    BOOST_CHECK_NO_THROW(returning.get());
    BOOST_CHECK_NO_THROW(throwing.get());
}

BOOST_AUTO_TEST_CASE(close_in_a_scheduled_job_does_not_wait_for_that_job) {
    const Leases leases;
    leases.schedule("job", rarely(2), [&](const Lease &) {
        const auto began = std::chrono::steady_clock::now();
        leases.close();
        BOOST_CHECK(std::chrono::steady_clock::now() - began < pg_lease::detail::close_timeout);
    });
    BOOST_CHECK_EQUAL(outcomes(), "failed: lost lease \"job\": the Leases object is closed");
}

BOOST_AUTO_TEST_CASE(cancelling_its_thread_ends_a_schedule_and_fails_the_job) {
    const Leases leases;
    std::thread([&] {
        leases.schedule("job", rarely(2), [](const Lease &lease) {
            pthread_cancel(pthread_self());
            lease.sleep(1min);
        });
    }).join();
    BOOST_CHECK_EQUAL(outcomes(), "failed: unknown exception");
}
