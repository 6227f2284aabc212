// Tests a list of hosts and the recovery period. Each test has its own servers: see two-servers.
#include "database.hpp"

#include <filesystem>
#include <fstream>
#include <future>

// NOLINTBEGIN(concurrency-mt-unsafe): no other thread uses the environment meanwhile
namespace {

void promote(const std::string &how) {
    const std::string command = std::filesystem::path(__FILE__).replace_filename("two-servers");
    // NOLINTNEXTLINE(cert-env33-c)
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

std::string sqlstate_with(const std::string &settings) {
    try {
        return Leases(settings).run("job", 30s, nothing) ? "none" : "busy";
    } catch (const pg_lease::Error &error) {
        return error.sqlstate();
    }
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

BOOST_AUTO_TEST_CASE(a_job_follows_a_switchover_to_the_second_host) {
    const Leases leases("port=" + primary_port() + "," + standby_port());
    BOOST_CHECK(leases.run("job", 24s, [](Lease &) {
        promote("switchover");
        until("SELECT FROM leases WHERE renewed_at > '" + Database().sql("SELECT now()") + "'");
    }));
    BOOST_CHECK_EQUAL(column("last_end", "job"), "released");
    BOOST_CHECK(leases.run("new", 30s, nothing));
}

BOOST_AUTO_TEST_CASE(a_recovery_period_is_named_once_and_a_stopped_job_uses_no_attempt) {
    promote("failover");
    const std::string reason = " was not acquired: the server grants no leases for another ";
    const Leases leases;
    std::vector<std::string> log;
    pg_lease::Options options;
    options.log = [&](const std::string &line) { log.push_back(line); };
    const auto several = leases.try_acquire({"a", "b"}, options);
    BOOST_CHECK(!several);
    options.wait = 0s;
    BOOST_CHECK(throws<pg_lease::NotAcquired>("lease \"now\"" + reason,
                                              [&] { leases.acquire("now", options).check(); }));
    BOOST_REQUIRE_EQUAL(log.size(), 1);
    BOOST_CHECK_EQUAL(log[0].rfind("leases \"a\", \"b\"" + reason, 0), 0);

    options.once = "key";
    options.keep = 1h;
    auto job = std::async(std::launch::async, [&] { return leases.run("job", options, nothing); });
    until("SELECT FROM leases WHERE state = 'held'");
    leases.stop();
    BOOST_CHECK(!job.get());
    BOOST_CHECK_EQUAL(column("state", "job"), "free");
    BOOST_CHECK_EQUAL(Database().sql("SELECT count(*) FROM lease_runs"), "0");
}
// NOLINTEND(concurrency-mt-unsafe)
