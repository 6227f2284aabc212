// Tests which connections the library uses and opens to overlap its batches. Most tests drive the
// components directly, because on a busy machine a stalled batch makes calls connect, too.
#include "pooler.hpp"

#include <future>

namespace {

using namespace pg_lease::detail;

// A process with a slow server and two idle connections. Later ones come from `connect_again`.
struct Process {
    explicit Process(int limit = 4, const std::string &settings = "")
        : connections(std::make_shared<Source>("",
                                               [this, settings] {
                                                   return ++connects > 2
                                                              ? connect_again()
                                                              : PQconnectdb(settings.c_str());
                                               }),
                      limit, tenure_count) {
        const auto while_waiting = [this](Session &) { return call("SELECT pg_sleep(0.11)"); };
        overlap->measure(connections.with_session(request(Use::wait), while_waiting).or_throw(), 1);
    }

    static Request request(Use use = Use::call) { return {use, Timeouts(30s), after(1min)}; }

    Response call(const char *sql) {
        return connections.with_session(
            request(), [&](Session &session) { return session.query(sql, {}, after(1min)); });
    }

    // Takes spare sessions until one is missing, and returns how many there were.
    std::size_t use_all_spares() {
        std::vector<std::shared_ptr<Session>> spares;
        while (auto spare = overlap->spare_for(request()))
            spares.push_back(std::move(spare));
        return spares.size();
    }

    void ask_for_more() {
        use_all_spares();
        overlap->grow_if_needed();
    }

    // Waits until the library has learned that the server has spare slots, but gives it no third
    // connection.
    void allow_overlap() {
        connect_again = [] { return PQconnectdb("dbname=missing"); };
        ask_for_more();
        eventually([this] { return connects == 3; });
    }

    int connects_after_asking() {
        ask_for_more();
        overlap.reset(); // This waits for its thread.
        return connects;
    }

    std::atomic<int> connects{0};
    Connect connect_again = [] { return PQconnectdb(""); };
    std::atomic<int> tenure_count{1};
    Connections connections;
    std::optional<Overlap> overlap{std::in_place, connections};
};

// Returns a Leases object whose batches overlap, with idle connections for that.
Leases overlapping_leases(const Relay &relay) {
    relay.start(std::stoi(PQport(Database().get())));
    Leases leases(relay.settings());
    std::list<std::future<void>> workers;
    for (int i = 0; i < 4; i++)
        workers.push_back(std::async(std::launch::async, [&leases, i] {
            for (int turn = 0; turn < 25; turn++)
                leases.acquire(std::to_string(i)).sleep(i * 1ms);
        }));
    for (auto &worker : workers)
        worker.get();
    return leases;
}

} // namespace

BOOST_AUTO_TEST_CASE(concurrent_calls_to_a_distant_server_spread_over_all_connections) {
    const Relay relay(2ms);
    relay.start(std::stoi(PQport(Database().get())));
    const Leases leases(relay.settings() + " application_name=distant");
    std::list<std::future<void>> workers;
    for (int i = 0; i < 8; i++)
        workers.push_back(std::async(std::launch::async, [&leases, i] {
            while (const auto lease = leases.try_acquire(std::to_string(i)))
                lease->sleep(i * 1ms);
        }));
    until("SELECT FROM pg_stat_activity WHERE application_name = 'distant' HAVING count(*) = 5");
    leases.stop();
    for (auto &worker : workers)
        BOOST_CHECK_NO_THROW(worker.get());
}

BOOST_AUTO_TEST_CASE(overlap_leaves_a_connection_to_the_renewer_even_before_a_lease_is_held) {
    Process process;
    process.allow_overlap();
    BOOST_CHECK_EQUAL(process.use_all_spares(), 1);
    process.tenure_count = 0;
    BOOST_CHECK_EQUAL(process.use_all_spares(), 1);
}

BOOST_AUTO_TEST_CASE(the_renewer_keeps_its_connection_if_an_overlapping_statement_fails) {
    Process process;
    process.allow_overlap();
    std::shared_ptr<Session> spare = process.overlap->spare_for(Process::request());
    BOOST_REQUIRE(spare);
    BOOST_REQUIRE(
        !spare->query("SELECT pg_terminate_backend(pg_backend_pid())", {}, after(1min)).is_ok());
    spare.reset();
    const auto renew = [](Session &session) { return session.query("SELECT", {}, after(1min)); };
    BOOST_CHECK(process.connections.with_session(Process::request(Use::renewal), renew).is_ok());
    BOOST_CHECK_EQUAL(process.connects, 3);
}

BOOST_AUTO_TEST_CASE(polls_and_the_batches_of_a_fast_server_do_not_overlap) {
    Process process;
    process.allow_overlap();
    Request poll = Process::request();
    poll.is_poll = true;
    BOOST_CHECK(!process.overlap->spare_for(poll));
    process.overlap->measure(process.call("SELECT"), 1'000'000);
    BOOST_CHECK_EQUAL(process.use_all_spares(), 0);
}

BOOST_AUTO_TEST_CASE(a_fast_server_gets_no_connection_for_overlap) {
    Process process;
    process.overlap->measure(process.call("SELECT"), 1'000'000);
    BOOST_CHECK_EQUAL(process.connects_after_asking(), 2);
}

BOOST_AUTO_TEST_CASE(under_a_limit_overlap_leaves_idle_connections_to_other_calls) {
    const Database db;
    db.sql("ALTER DATABASE " + db.sql("SELECT current_database()") + " CONNECTION LIMIT 100");
    Process process;
    BOOST_CHECK_EQUAL(process.use_all_spares(), 0);
    process.ask_for_more();
    eventually([&] { return process.connections.take_spare(Use::overlap) != nullptr; });
    BOOST_CHECK_EQUAL(process.use_all_spares(), 0);
}

BOOST_AUTO_TEST_CASE(overlap_connects_only_within_the_option_and_without_a_pooler_or_limit) {
    const Pooler pooler;
    const Database db;
    pooler.relay_to(std::stoi(PQport(db.get())));
    BOOST_CHECK_EQUAL(Process(2).connects_after_asking(), 3);
    BOOST_CHECK_EQUAL(Process(1).connects_after_asking(), 2);
    BOOST_CHECK_EQUAL(Process(4, pooler.settings()).connects_after_asking(), 2);
    db.sql("ALTER DATABASE " + db.sql("SELECT current_database()") + " CONNECTION LIMIT 100");
    BOOST_CHECK_EQUAL(Process().connects_after_asking(), 2);
}

BOOST_AUTO_TEST_CASE(a_connect_for_overlap_that_hangs_fails_or_changes_the_role_affects_no_call) {
    for (const char *const settings : {"dbname=missing", "user=app"}) {
        std::promise<void> may_connect;
        Process process;
        process.connect_again = [&] {
            may_connect.get_future().wait();
            return PQconnectdb(settings);
        };
        process.ask_for_more();
        eventually([&] { return process.connects == 3; });
        BOOST_CHECK(process.call("SELECT").is_ok());
        may_connect.set_value();
        BOOST_CHECK_EQUAL(process.connects_after_asking(), 3);
        BOOST_CHECK_EQUAL(process.call("SELECT current_user").value, "postgres");
        BOOST_CHECK(process.connections.may_add_spare()); // No sharing window has begun.
    }
}

// A wait for the connect would last the whole exit timeout, whereas a cancel is much quicker.
BOOST_AUTO_TEST_CASE(cancelling_a_statement_does_not_wait_for_a_connect_for_overlap) {
    std::promise<void> may_connect;
    Process process;
    process.connect_again = [&] {
        may_connect.get_future().wait();
        return PQconnectdb("");
    };
    process.ask_for_more();
    eventually([&] { return process.connects == 3; });
    const std::shared_ptr<Session> session = process.overlap->spare_for(Process::request());
    Signal interrupt;
    interrupt.set();
    session->query("SELECT pg_sleep(60)", {}, after(1min), &interrupt);
    const Instant began = now();
    session->abandon();
    BOOST_CHECK_MESSAGE(now() - began < exit_timeout, "the cancellation waited for the connect");
    may_connect.set_value();
}

BOOST_AUTO_TEST_CASE(overlap_connects_only_while_less_than_a_quarter_of_the_server_is_in_use) {
    const Database db;
    const int quarter = std::stoi(db.sql("SHOW max_connections")) / 4;
    std::list<Database> others(quarter - 10);
    BOOST_CHECK_EQUAL(Process().connects_after_asking(), 3);
    others.resize(quarter - 3); // The process has two connections, and db is the third.
    BOOST_CHECK_EQUAL(Process().connects_after_asking(), 2);
}

BOOST_AUTO_TEST_CASE(an_attempt_waits_for_the_release_of_its_name_until_that_is_late) {
    const Relay relay(2ms);
    const Leases leases = overlapping_leases(relay);
    for (int turn = 0; turn < 10; turn++) {
        Lease lease = leases.acquire("report", 1h);
        std::promise<pg_lease::Duration> waited;
        relay.pause_at("report", [&] {
            const Instant began = now();
            leases.run("report", 1h, nothing);
            waited.set_value(now() - began);
        });
        lease.release();
        // It waits before the attempt, and again before repeating it.
        BOOST_REQUIRE(waited.get_future().get() >= 2 * slow_batch_delay);
    }
}

BOOST_AUTO_TEST_CASE(an_attempt_that_was_sent_just_before_the_release_of_its_name_is_repeated) {
    const Relay relay(2ms);
    const Leases leases = overlapping_leases(relay);
    Lease lease = leases.acquire("report", 1h);
    const std::string two_nulls(8, '\xff'); // This is the row of a refusal.
    relay.pause_at(std::string("\0\2", 2) + two_nulls, [&] { lease.release(); });
    BOOST_CHECK(leases.run("report", 1h, nothing));
}
