// Tests a list of hosts and the recovery period. Each test has its own servers: see two-servers.
#include "pgpool.hpp"

#include <filesystem>
#include <fstream>
#include <future>

// NOLINTBEGIN(concurrency-mt-unsafe): no other thread uses the environment meanwhile
namespace {

void promote(const std::string &how) {
    const std::string command = std::filesystem::path(__FILE__).replace_filename("two-servers");
    // NOLINTNEXTLINE(cert-env33-c,bugprone-command-processor)
    BOOST_REQUIRE_EQUAL(std::system(("'" + command + "' " + how).c_str()), 0);
}

std::string standby_port() {
    const std::string ports = std::getenv("PGPORT");
    return ports.substr(0, ports.find(','));
}

std::string primary_port() {
    const std::string ports = std::getenv("PGPORT");
    return ports.substr(ports.find(',') + 1);
}

std::string primary() {
    return "host=127.0.0.1 port=" + primary_port();
}

// Lets the standby catch up first.
void fail_over() {
    const std::string position = Database(primary()).sql("SELECT pg_current_wal_flush_lsn()");
    until("SELECT WHERE pg_last_wal_replay_lsn() >= '" + position + "'");
    promote("failover");
}

std::string sqlstate_with(const std::string &settings) {
    try {
        return Leases(settings).run("job", 30s, nothing) ? "none" : "busy";
    } catch (const pg_lease::Error &error) {
        return error.sqlstate();
    }
}

pg_lease::Options waiting(pg_lease::Duration wait) {
    pg_lease::Options options;
    options.wait = wait;
    return options;
}

// Returns the error for a call that a recovery period has refused.
std::string refusal_of(const std::string &name) {
    return "lease \"" + name + "\" was not acquired: the server grants no leases for another ";
}

} // namespace

BOOST_AUTO_TEST_CASE(of_several_hosts_the_primary_is_chosen_unless_the_user_chooses) {
    const std::string ports = std::getenv("PGPORT");
    const std::string hosts = "host=127.0.0.1,127.0.0.1\nport=" + ports + "\n";
    const std::string uri =
        "postgresql://127.0.0.1:" + standby_port() + ",127.0.0.1:" + primary_port() + "/postgres";
    const std::string services = std::getenv("TWO_SERVERS") + std::string("/services");
    std::ofstream(services) << "[plain]\n" + hosts + "[chosen]\n" + hosts +
                                   "target_session_attrs=standby\n";
    setenv("PGSERVICEFILE", services.c_str(), 1);
    BOOST_CHECK_EQUAL(sqlstate_with(""), "none");
    BOOST_CHECK_EQUAL(sqlstate_with("postgres"), "none");
    BOOST_CHECK_EQUAL(sqlstate_with("host=127.0.0.1 port=" + standby_port()), "25006");
    unsetenv("PGHOST");
    for (const std::string &settings :
         {hosts, uri, std::string("service=plain"), std::string("hostaddr=127.0.0.1,127.0.0.1")})
        BOOST_CHECK_EQUAL(sqlstate_with(settings), "none");
    for (const std::string &settings :
         {hosts + "target_session_attrs=any", uri + "?target_session_attrs=any",
          std::string("service=chosen")})
        BOOST_CHECK_EQUAL(sqlstate_with(settings), "25006");
    setenv("PGTARGETSESSIONATTRS", "any", 1);
    BOOST_CHECK_EQUAL(sqlstate_with(hosts), "25006");
}

BOOST_AUTO_TEST_CASE(a_list_of_pgpools_works_although_they_claim_to_be_standbys) {
    const Pgpool first(standby_port(), primary_port());
    const Pgpool second(standby_port(), primary_port());
    for (int i = 0; i < 20; i++)
        BOOST_CHECK_EQUAL(sqlstate_with("port=9999 host=" + first.host() + "," + second.host()),
                          "none");
}

BOOST_AUTO_TEST_CASE(a_real_standby_does_not_hide_why_the_primary_refuses) {
    Database(primary()).sql("CREATE ROLE limited LOGIN CONNECTION LIMIT 1");
    until("SELECT FROM pg_roles WHERE rolname = 'limited'");
    const Database only(primary() + " user=limited");
    BOOST_CHECK(
        throws("too many connections", [] { Leases("user=limited").run("job", 30s, nothing); }));
}

BOOST_AUTO_TEST_CASE(a_job_follows_a_switchover_to_the_second_host) {
    const Leases leases("port=" + primary_port() + "," + standby_port());
    BOOST_CHECK(leases.run("job", 24s, [](Lease &) {
        promote("switchover");
        until("SELECT FROM leases WHERE renewed_at > '" + Database().sql("SELECT now()") + "'");
    }));
    BOOST_CHECK_EQUAL(column("last_end", "job"), "released");
    BOOST_CHECK(leases.run("new", waiting(1min), nothing));
}

BOOST_AUTO_TEST_CASE(a_recovery_period_is_named_once_and_a_monthly_job_needs_a_wait) {
    fail_over();
    const Leases leases;
    std::vector<std::string> log;
    pg_lease::Options options = waiting(0s);
    options.log = [&](const std::string &line) { log.push_back(line); };
    const auto several = leases.try_acquire({"a", "b"}, options);
    BOOST_CHECK(!several);
    BOOST_CHECK(throws<pg_lease::NotAcquired>(refusal_of("now"),
                                              [&] { leases.acquire("now", options).check(); }));
    BOOST_REQUIRE_EQUAL(log.size(), 1);
    BOOST_CHECK_EQUAL(log[0].rfind("leases \"a\", \"b\" was not acquired: the server grants", 0),
                      0);

    options.once = Database().sql("SELECT lease_period('1 month', 'Europe/Berlin')");
    BOOST_CHECK(throws(refusal_of("monthly"), [&] { leases.run("monthly", options, nothing); }));
    options.wait = 2h;
    BOOST_CHECK(leases.run("monthly", options, nothing));
}

BOOST_AUTO_TEST_CASE(waits_that_began_before_a_failover_fail_in_its_period) {
    const Leases leases;
    Database(primary()).sql("SELECT lease_try('job', 'other', '1 h')");
    const auto start = [&](pg_lease::Duration wait) {
        return std::async(std::launch::async, [&leases, wait] {
            return throws(refusal_of("job"), [&] { leases.run("job", waiting(wait), nothing); });
        });
    };
    auto first = start(7s);
    eventually([] { return !Database(primary()).sql("SELECT kind FROM lease_waiters").empty(); });
    auto behind = start(6s);
    fail_over();
    BOOST_CHECK(behind.get());
    BOOST_CHECK(first.get());
}

BOOST_AUTO_TEST_CASE(a_grant_whose_response_was_lost_in_a_failover_is_released) {
    const Database old(primary());
    old.sql("ALTER SYSTEM SET synchronous_standby_names = 'missing'"); // Commits then hang.
    old.sql("SELECT pg_reload_conf()");
    eventually([&] { return old.sql("SHOW synchronous_standby_names") == "missing"; });
    pg_lease::Options options = waiting(6s);
    options.ttl = 1h;
    auto job = std::async(std::launch::async, [&] {
        return throws(refusal_of("job"), [&] { Leases().run("job", options, nothing); });
    });
    until("SELECT FROM leases WHERE state = 'held'"); // The standby has the grant.
    promote("failover");
    BOOST_CHECK(job.get());
    BOOST_CHECK_EQUAL(column("state", "job"), "free");
}

BOOST_AUTO_TEST_CASE(the_keep_of_a_delayed_job_ends_as_if_it_had_been_on_time) {
    fail_over();
    pg_lease::Options options;
    options.once_per = 1h;
    options.keep = 59min;
    const std::string due = Database().sql("SELECT now()");
    BOOST_CHECK(Leases().run("job", options, nothing));
    BOOST_CHECK_EQUAL(column("state", "job"), "cooling");
    BOOST_CHECK_EQUAL(column("expiry - '" + due + "' BETWEEN '0:58:58' AND '0:59:02'", "job"), "t");
}
// NOLINTEND(concurrency-mt-unsafe)
