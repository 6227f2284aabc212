// A Jepsen-style test. Clients run a random workload (workload.hpp) while nemeses inject faults
// (nemesis.hpp). The parent process records a history (history.hpp), which the checker then
// searches for violations (checker.hpp). The last case disables fencing to show that the checker
// can fail.
#include "metrics.hpp"
#include "nemesis.hpp"
#include "report.hpp"

#include <boost/test/unit_test.hpp>

#include <cstdlib>
#include <iostream>

using namespace chaos;

namespace {

std::int64_t number_from_environment(const char *name, std::int64_t fallback) {
    const char *value = std::getenv(name);
    return value != nullptr ? std::strtoll(value, nullptr, 10) : fallback;
}

std::uint64_t seed_from_environment() {
    return number_from_environment("SEED", std::random_device()());
}

std::set<std::string> all_nemeses() {
    std::set<std::string> names = {"pause client", "kill client"};
    for (const auto &[name, nemesis] : nemeses())
        names.insert(name);
    if (!can_repack())
        names.erase("repack");
    return names;
}

Config config_for(std::uint64_t seed) {
    Config config;
    config.seed = seed;
    config.nemeses = all_nemeses();
    return config;
}

// The test is meaningful only if each of these faults was injected in at least one run.
std::vector<std::string> faults_missing_in(const Report &report) {
    std::vector<std::string> missing;
    for (const char *fault :
         {"client killed", "client paused", "client paused in a transaction", "query cancelled",
          "backend terminated", "backend killed", "server crashed", "connection cut",
          "connection frozen", "clock set back", "clock set forward", "lease broken", "purged",
          "purged in batches", "old snapshot", "pg_dump", "row locked"})
        if (report.count(fault) == 0)
            missing.emplace_back(fault);
    if (can_repack() && report.count("pg_repack") == 0)
        missing.emplace_back("pg_repack");
    return missing;
}

void run_and_check(const Config &config, Report &report) {
    std::cout << "SEED=" << config.seed << std::endl; // flush now, in case the run never finishes
    const Run run = chaos::run(config);
    const std::vector<Violation> violations = report.add(run);
    std::cout << "  " << violations.size() << " violations\n";
    // Fail once per violation, so that the end of the log names the violated property.
    for (const std::string &line : report_violations(config, run, violations))
        BOOST_ERROR(line);
}

// Does MINUTES runs, and up to three more if none of them has had this fault.
void run_with_fault(Config config, const std::string &fault) {
    const std::int64_t runs = number_from_environment("MINUTES", 1);
    config.seed = seed_from_environment();
    Report report;
    for (std::int64_t i = 0; i < runs || (i < runs + 3 && report.count(fault) == 0);
         i++, config.seed++)
        run_and_check(config, report);
    std::cout << report.summary() << std::flush;
    BOOST_TEST(report.count(fault) > 0);
}

} // namespace

BOOST_AUTO_TEST_SUITE(runs)

// Does MINUTES runs of about a minute each. A slow machine can miss a fault by chance, and then
// gets up to three extra runs.
BOOST_AUTO_TEST_CASE(all_properties_hold_under_all_nemeses) {
    const std::int64_t runs = number_from_environment("MINUTES", 1);
    const std::uint64_t seed = seed_from_environment();
    if (!can_repack())
        std::cout << "skipped 1 in chaos: pg_repack is not installed for this server\n";
    Report report;
    for (std::int64_t i = 0; i < runs || (i < runs + 3 && !faults_missing_in(report).empty());
         i++) {
        run_and_check(config_for(seed + i), report);
    }
    std::cout << report.summary() << std::flush;

    BOOST_TEST(report.takeovers() > 20);
    for (const std::string &fault : faults_missing_in(report))
        BOOST_ERROR("fault was never injected: " + fault);
}

BOOST_AUTO_TEST_CASE(recovery_period_preserves_mutual_exclusion_across_crashes) {
    Config config;
    with_recovery_grace(config);
    run_with_fault(config, "server crashed after a grant");
}

// The clients have no idle timeout here, and no other fault ends their sessions first.
BOOST_AUTO_TEST_CASE(frozen_holders_are_evicted_and_never_write_late) {
    Config config;
    config.nemeses = {"freeze holder", "break"};
    config.baseline = 0;
    config.chaos = 6 * second;
    config.healing = 0; // resetting the clock puts the expiries minutes ahead
    run_with_fault(config, "session evicted");
}

BOOST_AUTO_TEST_CASE(checker_finds_stale_writes_without_the_fence) {
    Config config;
    config.seed = seed_from_environment();
    config.fenced = false;
    config.nemeses = {"pause client"};
    config.fault_rate = 4;
    config.baseline = 0;
    config.chaos = 5 * second;
    config.healing = 0;
    std::cout << "without the fence, SEED=" << config.seed << std::endl;
    Report report;
    std::map<Property, int> counts = count_by_property(report.add(chaos::run(config)));
    std::cout << report.summary();

    BOOST_TEST(counts[Property::writes_in_order] > 0);
    // These properties do not depend on the fence.
    for (const Property property :
         {Property::mutual_exclusion, Property::no_resurrection, Property::no_false_denial,
          Property::monotonic_tokens, Property::writer_owns_token, Property::writes_exactly_once,
          Property::no_unexpected_errors})
        BOOST_TEST(counts[property] == 0, name_of(property));
}

BOOST_AUTO_TEST_SUITE_END()
