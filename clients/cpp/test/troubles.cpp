// Tests events, batches and troubles of threads, beyond what clients/conformance shows.
#include "pooler.hpp"

#include <future>

#include <linux/filter.h>

namespace {

void until_blocked(const std::string &pattern) {
    until("SELECT FROM pg_stat_activity WHERE datname = current_database()"
          " AND wait_event_type = 'Lock' AND query ~ '" +
          pattern + "'");
}

// Starts a call, and returns when its thread sleeps. So calls join a batch in a known order.
std::future<bool> queued(const std::function<bool()> &call) {
    std::atomic<pid_t> thread{0};
    auto result = std::async(std::launch::async, [&thread, call] {
        thread = gettid();
        return call();
    });
    eventually([&] {
        std::string status;
        std::getline(std::ifstream("/proc/self/task/" + std::to_string(thread) + "/stat"), status);
        return status.contains(") S ");
    });
    return result;
}

// Returns what the library writes to std::cerr. Its threads have to end within the call.
std::string default_log_of(const std::function<void()> &call) {
    const std::ostringstream text;
    std::streambuf *const before = std::cerr.rdbuf(text.rdbuf());
    call();
    std::cerr.rdbuf(before);
    return text.str();
}

std::vector<std::string> numbers(int count) {
    std::vector<std::string> names(count);
    for (int i = 0; i < count; i++)
        names[i] = std::to_string(i);
    return names;
}

pg_lease::Options once(pg_lease::Duration ttl) {
    pg_lease::Options options(ttl);
    options.once = "key";
    return options;
}

constexpr const char *lost_earlier =
    "it expired or was broken before the callback returned or your code released it";

// Returns options whose log sets the flag at a line with these words.
pg_lease::Options noting(const std::string &words, std::atomic<bool> &has_seen) {
    pg_lease::Options options(600s);
    options.log = [words, &has_seen](const std::string &line) {
        if (line.contains(words))
            has_seen = true;
    };
    return options;
}

} // namespace

BOOST_AUTO_TEST_CASE(the_destructors_report_a_loss_and_a_fenced_release) {
    const Database db;
    std::map<std::string, std::string> kinds;
    {
        const Leases leases("", {},
                            [&](const auto &event) { kinds[event.name] += event.kind + " "; });
        pg_lease::testing::lose(leases.acquire("lost"));
        db.sql("BEGIN");
        leases.acquire("fenced").fence(db.get());
        db.sql("COMMIT");
    }
    BOOST_CHECK_EQUAL(kinds["lost"], "grant loss ");
    BOOST_CHECK_EQUAL(kinds["fenced"], "grant release ");
}

BOOST_AUTO_TEST_CASE(an_on_event_that_blocks_or_throws_delays_nothing_and_floods_no_log) {
    std::promise<void> is_told;
    int events = 0;
    const std::string log = default_log_of([&] {
        const Leases leases("", {}, [&, told = is_told.get_future().share()](const auto &) {
            told.wait();
            events++;
            throw std::logic_error("broken");
        });
        const Lease lease = leases.acquire("job", 6s);
        lease.on_lost([&] { is_told.set_value(); });
        for (int i = 0; i < 51; i++)
            BOOST_CHECK(leases.run(numbers(500), 600s, nothing));
        until("SELECT FROM leases WHERE name = 'job' AND renewed_at > acquired_at");
        Database().sql("SELECT lease_break('job')");
        BOOST_CHECK(throws<Lost>("it has expired or was broken", [&] { lease.sleep(1min); }));
    });
    BOOST_CHECK_EQUAL(events, 50'000);
    BOOST_CHECK(log.contains("dropped an event"));
    BOOST_CHECK(log.contains("on_event failed: broken"));
    BOOST_CHECK_LE(std::ranges::count(log, '\n'), 10);
}

BOOST_AUTO_TEST_CASE(a_wait_inside_the_fence_of_a_released_lease_gets_a_warning) {
    std::atomic<bool> is_warned{false};
    const Leases leases;
    const Database db;
    db.sql("SELECT lease_try('second', 'other', '10 min')");
    auto other = std::async(std::launch::async, [&] {
        eventually([&] { return is_warned.load(); });
        return Database().sql("SELECT lease_release('second', 'other')");
    });
    db.sql("BEGIN");
    leases.acquire("first", 600s).fence(db.get());
    const Lease second = leases.acquire(
        "second", noting("an open fenced transaction still holds lease \"first\"", is_warned));
    db.sql("COMMIT");
    BOOST_CHECK_EQUAL(other.get(), "t");
}

BOOST_AUTO_TEST_CASE(polling_waiters_block_when_the_server_has_room_again) {
    const Leases leases;
    const Database db;
    if (db.sql("SELECT count(*) FROM pg_extension WHERE extname = 'lease'") == "0")
        return; // On the hosted script, waiters block only if `waits` is set.
    const std::string alter = "ALTER DATABASE " + db.sql("SELECT current_database()");
    db.sql(alter + " CONNECTION LIMIT 100");
    std::vector<std::future<void>> waits;
    for (const std::string &name : numbers(6)) {
        db.sql("SELECT lease_try('" + name + "', 'other', '10 min')");
        waits.push_back(
            std::async(std::launch::async, [&, name] { leases.acquire(name, 600s).check(); }));
    }
    until("SELECT FROM lease_waiters HAVING count(*) = 6 AND count(pid) = 4");
    db.sql(alter + " CONNECTION LIMIT -1");
    until("SELECT FROM lease_waiters HAVING count(pid) = 6");
    BOOST_CHECK_EQUAL(db.sql("SELECT cardinality(lease_release_all('other'))"), "6");
}

BOOST_AUTO_TEST_CASE(connect_timeout_gives_a_login_more_than_ten_seconds) {
    const Leases leases("connect_timeout=60 options='-c post_auth_delay=11'");
    BOOST_CHECK(leases.run("job", 6s, nothing));
}

BOOST_AUTO_TEST_CASE(a_run_with_another_outcome_on_record_is_no_success) {
    const auto run = [](const std::string &name, const std::string &outcome) {
        return Leases().run(name, once(30s), [&](Lease &) {
            Database().sql("SELECT lease_run_finish(name, token, " + outcome +
                           ") FROM leases WHERE state = 'held'");
        });
    };
    BOOST_CHECK(throws("success could not be recorded", [&] { run("failed", "false"); }));
    BOOST_CHECK(run("succeeded", "true"));
}

BOOST_AUTO_TEST_CASE(a_release_outlasts_an_outage_in_the_background) {
    std::atomic<bool> is_away{false};
    const Leases leases([&] { return PQconnectdb(is_away ? "dbname=missing" : ""); });
    const Lease lease = leases.acquire("job", 600s);
    is_away = true;
    Database().sql("SELECT pg_terminate_backend(pid, 30000) FROM pg_stat_activity"
                   " WHERE datname = current_database() AND query ~ 'lease_try'"
                   " AND pid <> pg_backend_pid()");
    lease.release();
    BOOST_CHECK_EQUAL(column("state", "job"), "held");
    is_away = false;
    until("SELECT FROM leases WHERE last_end = 'released'");
}

BOOST_AUTO_TEST_CASE(a_cancelled_thread_leaves_no_lease_and_no_place_in_the_queue) {
    const Database db;
    const Leases leases;
    const auto take = [&] { leases.acquire("job", 600s).sleep(1min); };
    db.sql("BEGIN; LOCK dist_lock");
    std::thread trying(take);
    until_blocked("lease_try");
    pthread_cancel(trying.native_handle());
    db.sql("COMMIT");
    trying.join();
    BOOST_CHECK_EQUAL(column("last_end", "job"), "released");

    db.sql("SELECT lease_try('job', 'other', '1 h')");
    std::thread waiting(take);
    until("SELECT FROM lease_waiters WHERE kind = 'acquire'");
    pthread_cancel(waiting.native_handle());
    db.sql("SELECT lease_release('job', 'other')");
    waiting.join();
    BOOST_CHECK(leases.run("job", 30s, nothing));

    std::thread([] {
        const Leases last;
        pthread_cancel(pthread_self()); // its destructor must not terminate the process
    }).join();
}

BOOST_AUTO_TEST_CASE(a_cancelled_thread_that_polls_removes_its_place) {
    const Database db;
    const Leases leases("", {4, 0});
    db.sql("SELECT lease_try('job', 'other', '1 h')");
    std::thread polling([&] { leases.acquire("job").check(); });
    until("SELECT FROM lease_waiters WHERE kind = 'acquire'");
    pthread_cancel(polling.native_handle());
    polling.join();
    BOOST_CHECK_EQUAL(db.sql("SELECT count(*) FROM lease_waiters"), "0");
}

BOOST_AUTO_TEST_CASE(stop_ends_a_wait_on_a_standby_and_a_run_whose_check_hangs) {
    const Leases standby("options='-c default_transaction_read_only=on'");
    pg_lease::Options options;
    options.log = [&](const std::string &) { standby.stop(); };
    BOOST_CHECK(throws<pg_lease::NotAcquired>("(query the view leases to see if it is held)",
                                              [&] { standby.acquire("job", options).check(); }));

    const Database db;
    const Leases leases;
    db.sql("BEGIN; LOCK dist_lock_run");
    auto run =
        std::async(std::launch::async, [&] { return leases.run("job", once(30s), nothing); });
    until_blocked("lease_run_check");
    leases.stop();
    BOOST_CHECK(run.wait_for(9s) == std::future_status::ready); // before the statement's own limit
    BOOST_CHECK(!run.get());
}

// The only connection is occupied while the calls gather. The batch then waits for the table.
BOOST_AUTO_TEST_CASE(stop_costs_no_release_of_a_batch_its_answer_and_leaves_no_grant) {
    const Database db;
    const Database other;
    const Leases leases("", {1});
    const Lease broken = leases.acquire("broken", 600s);
    db.sql("SELECT lease_break('broken')");
    other.sql("BEGIN; LOCK dist_lock_run");
    auto ahead = std::async(std::launch::async, [&] { leases.run("run", once(30s), nothing); });
    until_blocked("lease_run_check");
    std::list<std::future<bool>> tries;
    for (const std::string &name : numbers(8))
        tries.push_back(queued([&leases, name] { return leases.run(name, 600s, nothing); }));
    auto release = queued([&] { return throws<Lost>(lost_earlier, [&] { broken.release(); }); });
    db.sql("BEGIN; LOCK dist_lock IN SHARE MODE");
    other.sql("COMMIT");
    until_blocked("lease_release_each.*lease_try_each");
    leases.stop();
    db.sql("COMMIT");
    BOOST_CHECK(release.get());
    for (auto &each : tries)
        BOOST_CHECK(!each.get());
    BOOST_CHECK_EQUAL(db.sql("SELECT count(last_end) FROM leases WHERE name ~ '[0-7]'"), "8");
}

// After a loss, a release has only one second. It comes first, while the connection is occupied.
BOOST_AUTO_TEST_CASE(a_release_that_gives_up_costs_no_other_release_its_answer) {
    const Database db;
    const Database other;
    const Leases leases("", {1});
    const Lease lost = leases.acquire("lost", 600s);
    const Lease broken = leases.acquire("broken", 600s);
    pg_lease::testing::lose(lost);
    db.sql("SELECT lease_break('broken')");
    other.sql("BEGIN; LOCK dist_lock_run");
    auto ahead = std::async(std::launch::async, [&] { leases.run("run", once(30s), nothing); });
    until_blocked("lease_run_check");
    db.sql("BEGIN; LOCK dist_lock IN SHARE MODE");
    auto first = queued([&] { return throws<Lost>("a test", [&] { lost.release(); }); });
    auto second = queued([&] { return throws<Lost>(lost_earlier, [&] { broken.release(); }); });
    other.sql("COMMIT");
    BOOST_CHECK(first.get());
    db.sql("COMMIT");
    BOOST_CHECK(second.get());
}

// Runs a job while the table of runs gets locked, and lets it fail.
void fail_behind_lock(const Leases &leases, const Database &db, pg_lease::Duration ttl) {
    BOOST_CHECK(throws<std::logic_error>("broken", [&] {
        leases.run("job", once(ttl), [&](Lease &) {
            db.sql("BEGIN; LOCK dist_lock_run");
            throw std::logic_error("broken");
        });
    }));
}

BOOST_AUTO_TEST_CASE(the_destructor_releases_a_lease_whose_failure_cannot_be_recorded) {
    const Database db;
    const std::string log = default_log_of([&] { fail_behind_lock(Leases(), db, 600s); });
    BOOST_CHECK_EQUAL(column("last_end", "job"), "released");
    BOOST_CHECK(log.contains("could not record the failed run"));
}

BOOST_AUTO_TEST_CASE(a_failure_is_recorded_after_a_lock_that_outlasts_the_ttl) {
    const Database db;
    const Leases leases;
    fail_behind_lock(leases, db, 3s);
    const std::string thrown_at = db.sql("SELECT clock_timestamp()");
    until("SELECT FROM leases WHERE state <> 'held' OR renewed_at - interval '3 s' > '" +
          thrown_at + "'");
    db.sql("COMMIT");
    until("SELECT FROM leases WHERE state <> 'held'");
    BOOST_CHECK_EQUAL(db.sql("SELECT state FROM lease_runs"), "failed");
    BOOST_CHECK_EQUAL(db.sql("SELECT detail FROM lease_runs"), "broken");
    BOOST_CHECK_EQUAL(column("last_end", "job"), "released");
}

BOOST_AUTO_TEST_CASE(leases_behind_a_fence_are_renewed_until_their_release_without_a_loss) {
    const Database db;
    std::map<std::string, std::string> kinds;
    {
        const Leases leases("", {}, [&](const auto &event) {
            if (event.kind != "renewal")
                kinds[event.name] += event.kind + " ";
        });
        pg_lease::Options kept(3s);
        kept.keep = 1h;
        db.sql("BEGIN");
        leases.acquire({"a", "b"}, 3s).fence(db.get());
        leases.acquire("kept", kept).fence(db.get());
        leases.run("by SQL", 3s, [&](const Lease &lease) {
            db.sql("SELECT lease_fence('by SQL', " + std::to_string(lease.token()) + ")");
        });
        until("SELECT FROM leases HAVING bool_or(state <> 'held')"
              " OR bool_and(renewed_at > acquired_at + interval '4 s')");
        db.sql("COMMIT");
    }
    for (const char *const name : {"a", "b", "kept", "by SQL"}) {
        BOOST_CHECK_EQUAL(column("last_end", name), "released");
        BOOST_CHECK_EQUAL(kinds[name], "grant release ");
    }
    BOOST_CHECK_EQUAL(column("state", "kept"), "cooling");
}

// Runs enough jobs for their statements to be prepared.
void run_often(const Leases &leases) {
    for (int i = 0; i < 12; i++)
        BOOST_CHECK(leases.run("job", 600s, nothing));
}

std::string count_prepared(const Leases &leases) {
    return pg_lease::detail::Access::query(leases, "SELECT count(*) FROM pg_prepared_statements")
        .value;
}

BOOST_AUTO_TEST_CASE(prepared_statements_outlast_a_new_extension_and_discard_all) {
    const Leases leases;
    run_often(leases);
    BOOST_CHECK_EQUAL(count_prepared(leases), "2");
    const Database db;
    if (db.sql("SELECT count(*) FROM pg_extension WHERE extname = 'lease'") == "1") {
        db.sql("DROP EXTENSION lease CASCADE; CREATE EXTENSION lease VERSION '1.3'");
        run_often(leases);
        db.sql("ALTER EXTENSION lease UPDATE");
        run_often(leases);
    }
    pg_lease::detail::Access::query(leases, "DISCARD ALL").or_throw();
    run_often(leases);
    BOOST_CHECK_EQUAL(count_prepared(leases), "0");
}

BOOST_AUTO_TEST_CASE(no_statement_is_prepared_behind_pgbouncer) {
    const Pooler pooler;
    pooler.relay_to(std::stoi(PQport(Database().get())));
    const Leases leases(pooler.settings());
    run_often(leases);
    BOOST_CHECK_EQUAL(count_prepared(leases), "0");
}

// The names of prepared statements start with this.
constexpr const char *prepared_prefix = "pg_lease_";

BOOST_AUTO_TEST_CASE(a_connection_that_hangs_during_a_prepare_skips_no_job) {
    const Relay relay;
    relay.start(std::stoi(PQport(Database().get())), prepared_prefix);
    const Leases leases(relay.settings());
    while (!relay.has_hung())
        BOOST_CHECK(leases.run("job", 5s, nothing));
}

BOOST_AUTO_TEST_CASE(stop_ends_a_prepare_that_hangs_and_leaves_no_grant) {
    const Relay relay;
    relay.start(std::stoi(PQport(Database().get())), prepared_prefix);
    const Leases leases(relay.settings());
    const auto jobs = std::async(
        std::launch::async, [&] { eventually([&] { return !leases.run("job", 600s, nothing); }); });
    eventually([&] { return relay.has_hung(); });
    leases.stop();
    BOOST_CHECK(jobs.wait_for(9s) == std::future_status::ready); // The attempt timeout is 10 s.
    BOOST_CHECK_NE(column("state", "job"), "held");
}

// During packet loss the cancel request hangs too, so the reset must not wait for it.
BOOST_AUTO_TEST_CASE(an_attempt_that_the_kernel_could_resend_is_reset_during_its_cancel_request) {
    const std::string cancel_request_code = "\x04\xd2\x16\x2e";
    const Relay relay;
    relay.start(std::stoi(PQport(Database().get())), cancel_request_code);
    std::atomic<PGconn *> latest{nullptr};
    const Leases leases([&] { return latest = PQconnectdb(relay.settings().c_str()); });
    BOOST_CHECK(leases.run("first", 600s, nothing));
    const std::string backend = std::to_string(PQbackendPID(latest));
    sock_filter drop_all = BPF_STMT(BPF_RET, 0);
    const sock_fprog filter = {1, &drop_all};
    BOOST_REQUIRE(
        setsockopt(PQsocket(latest), SOL_SOCKET, SO_ATTACH_FILTER, &filter, sizeof filter) == 0);
    BOOST_CHECK(leases.run("job", 3s, nothing));
    eventually([&] { return relay.has_hung(); });
    until("SELECT WHERE NOT EXISTS (SELECT FROM pg_stat_activity WHERE pid = " + backend + ")");
}

BOOST_AUTO_TEST_CASE(a_service_wins_over_the_defaults_of_the_library) {
    const std::string file = "/tmp/services." + std::to_string(getpid());
    std::ofstream(file) << "[latin]\nclient_encoding=LATIN1\n";
    setenv("PGSERVICEFILE", file.c_str(), 1); // NOLINT(concurrency-mt-unsafe): no thread runs yet
    BOOST_CHECK_NO_THROW(Leases("service=latin").run("\xe9", 30s, nothing));
    std::filesystem::remove(file);
    BOOST_CHECK_EQUAL(Database().sql("SELECT ascii(name) FROM leases"), "233");
}

// Returns the process, which exits soon after a call that has sent a cancel request.
pid_t exit_after(const std::function<void()> &call) {
    const pid_t child = fork();
    if (child != 0)
        return child;
    const bool has_failed = throws("", call);
    std::this_thread::sleep_for(100ms);
    std::exit(has_failed ? 0 : 1); // NOLINT(concurrency-mt-unsafe): that is the subject
}

BOOST_AUTO_TEST_CASE(pgbouncer_survives_an_exit_during_a_cancel_request) {
    const Pooler pooler;
    const Database db;
    db.sql("SELECT lease_try('held', 'other', '1 h'), lease_try('fenced', 'dead', '1 h')");
    db.sql("BEGIN; SELECT lease_fence('fenced', lease_token('fenced', 'dead'))");
    const Leases leases(pooler.settings(), {4, 1}); // Only a waiter that blocks needs cancelling.
    const auto stopped = [&] {
        const auto stopper = std::async(std::launch::async, [&] {
            until("SELECT FROM lease_waiters WHERE name = 'held'");
            leases.stop();
        });
        leases.acquire("held").check();
    };
    const auto timed_out = [&] { leases.release_all("dead"); };
    const pid_t children[] = {exit_after(stopped), exit_after(timed_out)};
    pooler.relay_to(std::stoi(PQport(db.get())));
    for (const pid_t child : children) {
        int status = -1;
        waitpid(child, &status, 0);
        BOOST_CHECK_EQUAL(status, 0);
    }
    BOOST_CHECK(leases.run("job", 30s, nothing));
}

// The test has to outlast the idle timeout.
BOOST_AUTO_TEST_CASE(a_busy_process_does_not_reconnect_to_replace_the_reserved_connection) {
    std::atomic<int> connects{0};
    const Leases leases([&] {
        connects++;
        return PQconnectdb("");
    });
    const Lease leader = leases.acquire("leader", 600s);
    while (column("now() > acquired_at + interval '11 s'", "leader") != "t")
        leases.acquire("job").sleep(200ms);
    BOOST_CHECK_EQUAL(connects, 2);
}
