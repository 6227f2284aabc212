// Tests the examples, and the functions for libpqxx.
#include "../examples/recipes.hpp"
#include "database.hpp"

#include <future>

namespace {

bool is_told_to_stop(const Lease &lease) {
    const std::stop_token token = pg_lease::stop_token(lease);
    for (int i = 0; i < 1000 && !token.stop_requested(); i++)
        std::this_thread::sleep_for(10ms);
    return token.stop_requested();
}

} // namespace

static_assert(!std::is_invocable_v<decltype(pg_lease::fence), Lease &, pqxx::nontransaction &>);

BOOST_AUTO_TEST_CASE(a_fenced_transaction_of_libpqxx_writes) {
    Database().sql("CREATE TABLE invoice AS SELECT false AS is_sent FROM generate_series(1, 3); "
                   "CREATE TRIGGER fenced BEFORE UPDATE ON invoice FOR EACH STATEMENT EXECUTE "
                   "FUNCTION lease_fenced('invoices')");
    pqxx::connection db;
    send_invoices(Leases(), db);
    BOOST_CHECK(Database().sql("SELECT count(*) FROM invoice WHERE is_sent") == "3");
}

BOOST_AUTO_TEST_CASE(the_daily_job_waits_for_its_lease_and_finishes_after_stop) {
    Database().sql("SELECT lease_try('daily-report', 'crashed', '1 s')");
    const Leases leases;
    report_daily(leases, [&](const Lease &lease) {
        leases.stop();
        lease.check();
    });
    BOOST_CHECK_EQUAL(Database().sql("SELECT state FROM lease_runs"), "succeeded");
}

BOOST_AUTO_TEST_CASE(the_fence_of_libpqxx_takes_any_name_and_reports_a_loss) {
    pqxx::connection db;
    const Lease lease = Leases().acquire({"$1 $2 @.'\\", "b"});
    {
        pqxx::work before(db);
        pg_lease::fence(lease, before);
    }
    Database().sql("SELECT lease_break('b')");
    pqxx::work after(db);
    BOOST_CHECK_THROW(pg_lease::fence(lease, after), Lost);
}

// The server counts the errors of a session as rollbacks.
BOOST_AUTO_TEST_CASE(a_lease_inside_a_transaction_of_libpqxx_causes_no_error) {
    pqxx::connection db;
    {
        const Leases leases;
        pqxx::work transaction(db);
        BOOST_CHECK(
            leases.run("job", 600s, [&](Lease &lease) { pg_lease::fence(lease, transaction); }));
        BOOST_CHECK_EQUAL(column("state", "job"), "held");
        transaction.commit();
    }
    BOOST_CHECK_EQUAL(column("last_end", "job"), "released");
    until("SELECT WHERE NOT EXISTS (SELECT FROM pg_stat_activity WHERE datname = "
          "current_database() AND query ~ '^SELECT .SELECT .*lease_release')");
    BOOST_CHECK_EQUAL(Database().sql("SELECT pg_stat_get_db_xact_rollback(oid) FROM pg_database "
                                     "WHERE datname = current_database()"),
                      "0");
}

BOOST_AUTO_TEST_CASE(a_run_succeeds_only_if_the_transaction_of_its_finish_commits) {
    pqxx::connection db;
    pg_lease::Options options;
    options.once = "key";
    options.attempts = 5;
    std::string log;
    options.log = [&](const std::string &line) { log += line; };
    const auto work = [&](Lease &lease) {
        pqxx::work transaction(db);
        pg_lease::finish(lease, transaction);
        if (lease.run_attempt() == 2)
            transaction.commit();
    };
    for (const bool is_due : {true, true, false})
        BOOST_CHECK_EQUAL(Leases().run("job", options, work), is_due);
    BOOST_CHECK_EQUAL(log, "the run of lease \"job\" was not recorded as a success: the transaction"
                           " that called finish() did not commit, or the lease was handed over; "
                           "the job may run again");
}

BOOST_AUTO_TEST_CASE(several_leases_are_taken_and_fenced_together) {
    const Leases leases;
    const Database db;
    const auto transfer = [&](Lease &lease) {
        db.sql("BEGIN");
        lease.fence(db.get());
        // Both releases would have to wait, so they change nothing.
        BOOST_CHECK_EQUAL(Database().sql("SELECT lease_release_each(array_agg(name),"
                                         " array_agg(owner), '{NULL,NULL}') FROM leases"),
                          "{NULL,NULL}");
        db.sql("COMMIT");
    };
    const Lease other = leases.acquire("account-42");
    BOOST_CHECK(!leases.run({"account-17", "account-42"}, 30s, transfer));
    other.release();
    BOOST_CHECK(leases.run({"account-17", "account-42"}, 30s, transfer));
}

BOOST_AUTO_TEST_CASE(leaders_change_after_a_loss_and_a_signal_ends_both) {
    static const Leases leases;
    static std::atomic<bool> stopping{false};
    BOOST_CHECK(std::signal(SIGTERM, [](int) {
                    stopping = true;
                    leases.stop();
                }) != SIG_ERR);
    const auto member = [] { lead_group(leases, stopping, [](const Lease &) {}); };
    auto first = std::async(std::launch::async, member);
    auto second = std::async(std::launch::async, member);
    until("SELECT FROM lease_waiters WHERE kind = 'acquire'");
    Database().sql("SELECT lease_break('leader')");
    until("SELECT FROM leases WHERE grants = 2");
    until("SELECT FROM lease_waiters WHERE kind = 'acquire'");
    kill(getpid(), SIGTERM);
    first.get();
    second.get();
    BOOST_CHECK(column("last_end", "leader") == "released");
}

BOOST_AUTO_TEST_CASE(the_leader_loop_outlasts_an_error_of_the_driver_only_after_a_loss) {
    pqxx::connection db;
    const auto lead = [&](const Lease &lease) {
        if (column("grants", "leader") == "2")
            pqxx::work(db).exec("SELECT 1/0");
        Database().sql("SELECT lease_break('leader')");
        pqxx::work(db).exec("SELECT lease_fence('leader', " + std::to_string(lease.token()) + ")");
    };
    BOOST_CHECK(throws<pqxx::sql_error>("division", [&] { lead_group(Leases(), false, lead); }));
}

BOOST_AUTO_TEST_CASE(a_leader_steps_down_only_for_a_successor) {
    std::atomic<int> steps{0};
    auto old = std::async(std::launch::async,
                          [&] { step_down(Leases(), Database().get(), true, [&] { steps++; }); });
    eventually([&] { return steps != 0; });
    BOOST_CHECK(column("state", "leader") == "held");
    BOOST_CHECK(!Database().sql("CALL lease_acquire('leader', 'new', '1 min', '30 s')").empty());
    BOOST_CHECK_NO_THROW(old.get());
}

BOOST_AUTO_TEST_CASE(a_loss_ends_a_long_statement_and_a_stop_token_and_keeps_the_cause) {
    const Database db;
    const Lease lease = Leases().acquire("job", 6s);
    cancel_at_loss(lease, db.get());
    try {
        db.sql("BEGIN; SELECT lease_break('job'); COMMIT; SELECT pg_sleep(50)");
        BOOST_FAIL("the statement was not cancelled");
    } catch (const std::runtime_error &) {
        BOOST_CHECK(is_told_to_stop(lease));
        BOOST_CHECK_EXCEPTION(lease.release(), Lost, [](const Lost &loss) {
            return throws<std::runtime_error>("canceling", [&] { std::rethrow_if_nested(loss); });
        });
    }
}
