// Tests the calls that the examples and clients/conformance leave out.
#define BOOST_TEST_MODULE pg_lease
#include "database.hpp"

#include <filesystem>
#include <future>

#include <sys/wait.h>

struct RequireHarness {
    RequireHarness() {
        // NOLINTNEXTLINE(concurrency-mt-unsafe): no thread runs yet
        if (std::getenv("LEASE_SOCKET_DIR") == nullptr)
            throw boost::unit_test::framework::setup_error(
                "These tests change their server. Run: test/harness/language cpp test");
    }
};
BOOST_TEST_GLOBAL_FIXTURE(RequireHarness);

BOOST_AUTO_TEST_CASE(a_call_after_stop_takes_no_lease) {
    const Leases leases;
    leases.acquire("connected").release();
    leases.stop();
    BOOST_REQUIRE(leases.try_acquire("too late") == std::nullopt);
    BOOST_REQUIRE(throws<pg_lease::NotAcquired>("", [&] { leases.acquire("too late").check(); }));
    BOOST_REQUIRE(column("count(*)", "too late") == "0");
}

BOOST_AUTO_TEST_CASE(a_try_waits_longer_than_a_renewal_for_a_slow_server) {
    const Database db;
    db.sql("BEGIN; LOCK pg_extension");
    std::thread unlock([&] { db.sql("SELECT pg_sleep(2); COMMIT"); });
    BOOST_REQUIRE(Leases().run("slow", 9s, nothing));
    unlock.join();
}

BOOST_AUTO_TEST_CASE(a_hand_over_to_a_named_successor_is_no_loss) {
    const Database db;
    pg_lease::Options options;
    options.log = [](const std::string &) { std::abort(); };
    BOOST_REQUIRE(Leases().run("job", options, [&](Lease &lease) {
        lease.on_lost([] { std::abort(); });
        BOOST_REQUIRE(lease.hand_over(db.get(), "next"));
        BOOST_REQUIRE(throws<Lost>("this process handed it over", [&] { lease.check(); }));
        BOOST_REQUIRE(
            throws<Lost>("this process handed it over", [&] { lease.hand_over(db.get()); }));
    }));
    BOOST_REQUIRE(column("owner", "job") == "next");
}

BOOST_AUTO_TEST_CASE(a_refused_hand_over_keeps_the_lease) {
    const Database db;
    BOOST_REQUIRE(throws("single lease", [&] {
        Leases().acquire({"a", "b"}).hand_over(db.get());
    }));
    const Lease lease = Leases().acquire("kept");
    BOOST_REQUIRE(!lease.hand_over(db.get()));
    BOOST_REQUIRE(throws("successor", [&] { lease.hand_over(db.get(), ""); }));
    db.sql("BEGIN");
    BOOST_REQUIRE(throws("transaction", [&] { lease.hand_over(db.get(), "next"); }));
    db.sql("COMMIT");
    lease.release();
}

BOOST_AUTO_TEST_CASE(a_hand_over_is_a_loss_after_the_tenure_and_without_an_answer) {
    const Database db;
    const Lease ended = Leases().acquire("ended", 600s);
    db.sql("SELECT lease_break('ended')");
    BOOST_REQUIRE(throws<Lost>("it has expired, was broken, or belongs to another role",
                               [&] { ended.hand_over(db.get()); }));
    const Lease unknown = Leases().acquire("unknown");
    Database().sql("SELECT pg_terminate_backend(" + db.sql("SELECT pg_backend_pid()") + ", 30000)");
    BOOST_REQUIRE(throws<Lost>("your hand-over may have succeeded, so stop using the lease",
                               [&] { unknown.hand_over(db.get(), "next"); }));
    BOOST_REQUIRE(throws<Lost>("your hand-over may have succeeded, so stop using the lease",
                               [&] { unknown.release(); }));
}

BOOST_AUTO_TEST_CASE(release_all_returns_the_names_also_after_stop) {
    const Database db;
    const Leases leases;
    const std::set<std::string> names = {" ", "NULL", "a\"\\ {,}'\n", "plain", "z", "€"};
    for (const std::string &name : names)
        db.sql("SELECT lease_try($$" + name + "$$, 'dead', '10 min')");
    leases.stop();
    const std::vector<std::string> released = leases.release_all("dead");
    BOOST_REQUIRE(std::set<std::string>(released.begin(), released.end()) == names);
    BOOST_REQUIRE(leases.release_all("dead").empty());
    BOOST_REQUIRE(throws("owner", [&] { leases.release_all(""); }));
}

BOOST_AUTO_TEST_CASE(the_longest_duration_waits_without_limit) {
    const Leases leases;
    const Lease first = leases.acquire("job");
    pg_lease::Options options;
    options.wait = std::chrono::seconds::max();
    auto second =
        std::async(std::launch::async, [&] { return leases.run("job", options, nothing); });
    until("SELECT FROM lease_waiters WHERE kind = 'acquire'");
    first.release();
    BOOST_CHECK(second.get());
}

BOOST_AUTO_TEST_CASE(bad_input_fails_before_a_lease_is_taken) {
    const Leases leases;
    pg_lease::Options once;
    once.once = "key";
    BOOST_CHECK(throws("empty", [&] { leases.run(std::vector<std::string>(), 30s, nothing); }));
    BOOST_CHECK(throws("zero byte", [&] { leases.run(std::string("a\0b", 3), 30s, nothing); }));
    BOOST_CHECK(throws("", [&] { leases.run("a", std::chrono::hours::max(), nothing); }));
    BOOST_CHECK(throws("single lease", [&] { leases.run({"a", "b"}, once, nothing); }));
    BOOST_CHECK(throws("the options once and once_per need run(), which records the job's outcome",
                       [&] { leases.acquire("a", once).check(); }));
    BOOST_CHECK(throws("connections", [] { Leases("", {0}).close(); }));
    BOOST_CHECK(
        throws("invalid connection URI: check its syntax, and percent-encode special characters",
               [] { Leases("postgresql://app:secret%zz@/jobs").run("a", 30s, nothing); }));
    BOOST_CHECK(column("count(*)", "a") == "0");
}

BOOST_AUTO_TEST_CASE(a_keep_of_zero_is_no_keep_and_a_negative_one_fails_before_the_job) {
    const Leases leases;
    pg_lease::Options options;
    options.keep = 0s;
    BOOST_CHECK(leases.run({"job", "other"}, options, nothing));
    options.once = "key";
    BOOST_CHECK(leases.run("job", options, nothing));
    BOOST_CHECK_EQUAL(column("state", "job"), "free");
    options.keep = -1s;
    BOOST_CHECK(throws("must not be negative", [&] { leases.run("negative", options, nothing); }));
    BOOST_CHECK_EQUAL(column("count(*)", "negative"), "0");
}

BOOST_AUTO_TEST_CASE(a_mistaken_key_works_with_a_warning) {
    const Leases leases;
    const auto log_of = [&](const char *key, bool is_due) {
        std::string log;
        pg_lease::Options options;
        options.once = key;
        options.log = [&](const std::string &line) { log += line; };
        BOOST_CHECK_EQUAL(leases.run("job", options, nothing), is_due);
        return log;
    };
    for (const bool is_due : {true, false}) {
        BOOST_CHECK_EQUAL(log_of("1d", is_due).rfind("key \"1d\" of lease \"job\" looks like"), 0);
        BOOST_CHECK_EQUAL(log_of("v1\n", is_due).rfind(R"(key "v1\n" of lease "job" ends in)"), 0);
        BOOST_CHECK_EQUAL(log_of("2025-01-31", is_due), "");
    }
}

BOOST_AUTO_TEST_CASE(a_duration_above_ten_years_fails_before_the_job) {
    const Leases leases;
    pg_lease::Options options(11 * 365 * 24h);
    BOOST_CHECK(throws("ten years", [&] { leases.run("job", options, nothing); }));
    options.keep = std::exchange(options.ttl, 30s);
    BOOST_CHECK(throws("the option keep", [&] { leases.run({"job", "b"}, options, nothing); }));
    BOOST_CHECK_EQUAL(column("count(*)", "job"), "0");
}

BOOST_AUTO_TEST_CASE(a_function_that_connects_can_change_the_password) {
    std::string password = "wrong";
    const Leases leases([&] { return PQconnectdb(("user=secret password=" + password).c_str()); });
    BOOST_CHECK(throws("password authentication", [&] { leases.acquire("job").check(); }));
    password = "right";
    BOOST_CHECK(leases.run("job", 30s, nothing));
}

long entries(const char *folder) {
    return std::distance(std::filesystem::directory_iterator(folder), {});
}

BOOST_AUTO_TEST_CASE(a_lease_needs_no_thread_or_descriptor_and_close_ends_all_threads) {
    const Leases leases;
    const long files = entries("/proc/self/fd");
    std::list<Lease> held;
    for (int i = 0; i < 200; i++)
        held.emplace_back(leases.acquire(std::to_string(i), 600s)).on_lost([] {});
    BOOST_CHECK_LE(entries("/proc/self/task"), 5);
    BOOST_CHECK_LE(entries("/proc/self/fd"), files + 2);
    held.clear();
    leases.close();
    eventually([&] { return entries("/proc/self/task") <= 1; });
    BOOST_CHECK_EQUAL(entries("/proc/self/fd"), files);
}

// Returns whether a child renews its own lease over its own connection, and gets its own events.
bool works_in_child(const Leases &leases, const Lease &parent, const std::atomic<pid_t> &told) {
    const bool has_run = leases.run("child", 9s, [](Lease &) {
        until("SELECT FROM leases WHERE name = 'child' AND renewed_at > acquired_at");
        until("SELECT FROM pg_stat_activity WHERE datname = current_database()"
              " AND application_name = 'family' HAVING count(*) > 1");
    });
    leases.close();
    return has_run && told == getpid() &&
           throws<Lost>("a child of fork() does not inherit leases, so acquire it in the child",
                        [&] { parent.release(); });
}

BOOST_AUTO_TEST_CASE(a_forked_child_shares_nothing_with_its_parent) {
    std::atomic<pid_t> told{0};
    const Leases leases("application_name=family", {}, [&](const auto &) { told = getpid(); });
    const Lease parent = leases.acquire("parent");
    if (fork() == 0)
        std::_Exit(works_in_child(leases, parent, told) ? 0 : 1);
    int status = -1;
    wait(&status);
    BOOST_CHECK_EQUAL(status, 0);
    parent.release();
}

BOOST_AUTO_TEST_CASE(a_lease_outlives_the_connection_of_its_fence_and_is_free_at_its_end) {
    BOOST_CHECK(Leases().run("job", 600s, [](Lease &lease) {
        const Database db;
        db.sql("BEGIN");
        lease.fence(db.get());
        db.sql("COMMIT");
    }));
    BOOST_CHECK_EQUAL(column("last_end", "job"), "released");
}

BOOST_AUTO_TEST_CASE(a_fence_with_another_login_names_both_roles) {
    const Lease lease = Leases().acquire("job");
    const std::shared_ptr<PGconn> other(PQconnectdb("user=secret password=right"), PQfinish);
    PQclear(PQexec(other.get(), "BEGIN"));
    BOOST_CHECK(
        throws<Lost>("the connection has role \"secret\"", [&] { lease.fence(other.get()); }));
}

BOOST_AUTO_TEST_CASE(a_failure_is_recorded_also_if_its_text_is_not_valid) {
    pg_lease::Options options;
    options.once = "key";
    BOOST_CHECK(throws<std::logic_error>("bad", [&] {
        Leases().run("job", options, [](Lease &) { throw std::logic_error("bad \xff"); });
    }));
    BOOST_CHECK_EQUAL(Database().sql("SELECT state || ' ' || detail FROM lease_runs"),
                      "failed bad ?");
}

BOOST_AUTO_TEST_CASE(a_test_can_free_all_leases_and_cause_a_loss) {
    const Leases leases("user=app");
    pg_lease::Options options;
    options.once = "key";
    options.keep = 1h;
    BOOST_CHECK(leases.run("job", options, nothing));
    const Lease left = leases.acquire("left");
    BOOST_CHECK(Leases().run("of another role", options, nothing));
    const Lease foreign = Leases().acquire("foreign");
    pg_lease::testing::free_all(leases);
    BOOST_CHECK(column("state", "of another role") + column("state", "foreign") == "coolingheld");
    BOOST_CHECK(leases.run("job", options, nothing));
    BOOST_CHECK(throws<Lost>("a test", [&] {
        leases.run("left", 30s, [](Lease &lease) { pg_lease::testing::lose(lease); });
    }));
    BOOST_CHECK(!pg_lease::testing::lose(leases, "job"));
    BOOST_CHECK(pg_lease::testing::lose(leases, "left") && left.lost());
}

BOOST_AUTO_TEST_CASE(a_failure_after_finish_is_recorded_unless_its_transaction_is_open) {
    const Database db;
    pg_lease::Options options(600s);
    options.once = "key";
    options.attempts = 2;
    options.log = [](const std::string &) { std::abort(); };
    for (const char *const end : {"ROLLBACK", "SELECT"})
        BOOST_CHECK(throws<std::logic_error>("late", [&] {
            Leases().run("job", options, [&](Lease &lease) {
                db.sql("BEGIN");
                lease.finish(db.get());
                db.sql(end);
                throw std::logic_error("late");
            });
        }));
    db.sql("COMMIT");
    BOOST_CHECK_EQUAL(db.sql("SELECT string_agg(state, ' ' ORDER BY attempt) FROM lease_runs"),
                      "failed succeeded");
}

BOOST_AUTO_TEST_CASE(a_statement_that_is_larger_than_the_buffer_of_the_socket_arrives) {
    BOOST_CHECK(throws("bytes", [] { Leases().run(std::string(8 << 20, 'x'), 30s, nothing); }));
}

// Causes two losses. The log blocks at the first line, until both works are told.
void lose_beside_a_blocked_log(const std::string &name, const std::function<void()> &cause) {
    std::promise<void> first_is_told;
    std::promise<void> second_is_told;
    pg_lease::Options options(6s);
    options.log = [first = first_is_told.get_future().share(),
                   second = second_is_told.get_future().share()](const std::string &) {
        first.wait();
        second.wait();
    };
    const Leases leases;
    const Lease first = leases.acquire(name + " 1", options);
    const Lease second = leases.acquire(name + " 2", options);
    first.on_lost([&] { first_is_told.set_value(); });
    second.on_lost([&] { second_is_told.set_value(); });
    cause();
    options.log("");
}

BOOST_AUTO_TEST_CASE(a_log_that_blocks_delays_neither_the_renewer_nor_the_clock) {
    const Database db;
    lose_beside_a_blocked_log("broken", [&] { db.sql("SELECT lease_break(name) FROM leases"); });
    lose_beside_a_blocked_log("silent", [&] { db.sql("BEGIN; LOCK dist_lock"); });
}

BOOST_AUTO_TEST_CASE(no_listener_waits_for_another_and_the_release_waits_for_its_own) {
    const int count = 20;
    std::atomic<int> begun{0};
    std::atomic<int> ended{0};
    const Leases leases;
    std::list<Lease> held;
    for (int i = 0; i < count; i++)
        held.emplace_back(leases.acquire(std::to_string(i), 600s)).on_lost([&] {
            for (begun++; begun < count;)
                std::this_thread::sleep_for(1ms);
            ended++;
        });
    leases.close();
    held.clear();
    BOOST_CHECK_EQUAL(ended, count);
}

BOOST_AUTO_TEST_CASE(a_listener_may_release_its_lease) {
    std::promise<bool> has_thrown;
    const Leases leases;
    const Lease lease = leases.acquire("job", 600s);
    lease.on_lost([&] { has_thrown.set_value(throws<Lost>("closed", [&] { lease.release(); })); });
    leases.close();
    BOOST_CHECK(has_thrown.get_future().get());
    BOOST_CHECK_EQUAL(Database().sql("SELECT state FROM leases"), "free");
}

// Returns a function whose connection with that number never comes.
std::function<PGconn *()> hanging_at(int number, std::promise<void> &hangs) {
    return [number, &hangs, calls = std::make_shared<std::atomic<int>>(0)] {
        if (++*calls == number) {
            hangs.set_value();
            std::this_thread::sleep_for(1h);
        }
        return PQconnectdb("application_name=hanging");
    };
}

BOOST_AUTO_TEST_CASE(a_function_that_connects_has_a_time_limit) {
    std::promise<void> hangs;
    BOOST_CHECK(throws("in time", [&] { Leases(hanging_at(1, hangs)).run("job", 6s, nothing); }));
}

BOOST_AUTO_TEST_CASE(a_short_ttl_ends_a_renewal_that_has_the_patience_of_a_long_one) {
    std::promise<void> hangs;
    const Leases leases(hanging_at(2, hangs));
    const Lease slow = leases.acquire("slow", 30s);
    Database().sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                   " WHERE application_name = 'hanging' AND datname = current_database()");
    hangs.get_future().wait();
    BOOST_CHECK(leases.run("fast", 9s, [](Lease &lease) {
        while (column("renewed_at > acquired_at", "fast") != "t")
            lease.sleep(10ms);
    }));
}

BOOST_AUTO_TEST_CASE(durations_compare_and_convert_as_those_of_the_standard_library) {
    pg_lease::Options options;
    options.keep = 1s;
    BOOST_CHECK(options.wait == options.grace && options.wait != options.keep);
    BOOST_CHECK(options.wait < options.keep && options.wait <= options.keep);
    BOOST_CHECK(options.keep > options.wait && options.keep >= options.wait && options.keep == 1s);
    Leases().acquire("job").sleep(std::atomic<pg_lease::Duration>(1ms));
}
