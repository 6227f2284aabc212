// Tests on_lost listeners and connect functions in unusual situations.
#include "database.hpp"

#include <future>

namespace {

// If this is N, the thread's Nth allocation from now fails.
thread_local int failing_allocation = 0;

bool runs_out_of_memory(int allocation, const std::function<void()> &call) {
    failing_allocation = allocation;
    try {
        call();
    } catch (const std::bad_alloc &) {
        return true;
    }
    return std::exchange(failing_allocation, 0) == 0;
}

using Job = std::function<void(Lease &)>;

// `hold` runs a job with a lease. The job returns as soon as its listener has called release().
bool waits_for_releasing_listener(const std::function<void(const Job &)> &hold) {
    std::promise<void> released;
    std::promise<void> returned;
    std::promise<bool> was_awaited;
    hold([&](Lease &lease) {
        lease.on_lost([&] {
            throws<Lost>("a test", [&] { lease.release(); });
            released.set_value();
            const auto status = returned.get_future().wait_for(200ms);
            was_awaited.set_value(status == std::future_status::timeout && lease.lost());
        });
        pg_lease::testing::lose(lease);
        released.get_future().wait();
    });
    returned.set_value();
    return was_awaited.get_future().get();
}

} // namespace

void *operator new(std::size_t size) {
    const bool fails = failing_allocation > 0 && --failing_allocation == 0;
    if (void *const memory = fails ? nullptr : std::malloc(size))
        return memory;
    throw std::bad_alloc();
}
void operator delete(void *memory) noexcept {
    std::free(memory);
}
void operator delete(void *memory, std::size_t) noexcept {
    std::free(memory);
}

BOOST_AUTO_TEST_CASE(run_waits_for_a_listener_that_releases) {
    const Leases leases;
    pg_lease::Options options;
    const auto run = [&](const Job &job) {
        BOOST_CHECK(throws<Lost>("a test", [&] { leases.run("job", options, job); }));
    };
    BOOST_CHECK(waits_for_releasing_listener(run));
    options.once = "key";
    BOOST_CHECK(waits_for_releasing_listener(run));
}

BOOST_AUTO_TEST_CASE(the_destructor_waits_for_a_listener_that_releases) {
    const Leases leases;
    BOOST_CHECK(waits_for_releasing_listener([&](const Job &job) {
        Lease lease = leases.acquire("job");
        job(lease);
    }));
}

BOOST_AUTO_TEST_CASE(a_listener_may_destroy_its_lease) {
    std::promise<void> destroyed;
    const Leases leases;
    std::optional<Lease> lease = leases.acquire("job", 600s);
    lease->on_lost([&] {
        lease.reset();
        destroyed.set_value();
    });
    leases.close();
    destroyed.get_future().wait();
    BOOST_CHECK_EQUAL(column("state", "job"), "free");
}

// The second close() stands for the clock and the renewer, which repeat a step that has thrown.
BOOST_AUTO_TEST_CASE(a_loss_is_signalled_after_memory_has_run_out) {
    bool has_failed = true;
    for (int allocation = 1; has_failed; allocation++) {
        std::atomic<int> calls{0};
        const Leases leases;
        const Lease lease = leases.acquire("job", 600s);
        lease.on_lost([&] { calls++; });
        has_failed = runs_out_of_memory(allocation, [&] { leases.close(); });
        leases.close();
        BOOST_CHECK(throws<Lost>("closed", [&] { lease.release(); }));
        BOOST_CHECK_EQUAL(calls, 1);
    }
}

BOOST_AUTO_TEST_CASE(a_transaction_of_the_connect_function_is_reported_but_not_committed) {
    Database().sql("CREATE TABLE fixtures ()");
    std::string log;
    const Leases leases([] {
        PGconn *const connection = PQconnectdb("");
        PQclear(PQexec(connection, "BEGIN; INSERT INTO fixtures DEFAULT VALUES"));
        return connection;
    });
    pg_lease::Options options;
    options.log = [&](const std::string &line) { log += line; };
    BOOST_CHECK(leases.run("job", options, [](Lease &) {}));
    BOOST_CHECK_EQUAL(Database().sql("SELECT count(*) FROM fixtures"), "0");
    BOOST_CHECK(log.contains("open transaction"));
}

BOOST_AUTO_TEST_CASE(a_returned_future_finishes_under_the_lease_and_decides_the_outcome) {
    const Leases leases;
    pg_lease::Options options;
    options.once = "key";
    options.attempts = 3;
    const auto fail = [] { throw std::logic_error("it failed"); };
    std::string states;
    const auto look = [&] { states += column("state", "job") + " "; };
    BOOST_CHECK(throws<std::logic_error>("it failed", [&] {
        leases.run("job", options, [&](Lease &) { return std::async(std::launch::async, fail); });
    }));
    BOOST_CHECK(throws<std::logic_error>("it failed", [&] {
        leases.run("job", options, [&](Lease &) {
            return std::array{std::async(std::launch::deferred, fail),
                              std::async(std::launch::deferred, look)};
        });
    }));
    BOOST_CHECK(leases.run(
        "job", options, [&](auto &) { return std::async(std::launch::deferred, look).share(); }));
    BOOST_CHECK(leases.run("job", 30s, [](Lease &) { return std::future<int>(); }));
    BOOST_CHECK(leases.run("job", 30s, [](Lease &) { return std::vector{1}; }));
    BOOST_CHECK_EQUAL(states, "held held ");
    BOOST_CHECK_EQUAL(
        Database().sql("SELECT string_agg(state, ' ' ORDER BY attempt) FROM lease_runs"),
        "failed failed succeeded");
}

BOOST_AUTO_TEST_CASE(a_job_whose_thread_is_cancelled_is_no_success) {
    const Leases leases;
    pg_lease::Options options;
    options.once = "key";
    std::thread([&] {
        leases.run("job", options, [](Lease &) {
            pthread_cancel(pthread_self());
            pthread_testcancel();
        });
    }).join();
    BOOST_CHECK_EQUAL(Database().sql("SELECT state FROM lease_runs"), "failed");
    BOOST_CHECK_EQUAL(column("state", "job"), "free");
}
