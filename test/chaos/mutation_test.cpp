// Mutation tests: the checker must find the bug that the patch named by LEASE_FAULT introduces, and
// nothing without it. test/faults/run runs the first case on the patched build, and then the second
// on the unpatched build.
#include "nemesis.hpp"
#include "report.hpp"

#include <boost/test/unit_test.hpp>

#include <cstdlib>
#include <iostream>

using namespace chaos;

namespace {

// The nemeses and configuration that expose a bug, and the properties that it can violate.
struct Mutant {
    std::set<std::string> nemeses;
    std::set<Property> violates;
    void (*configure)(Config &) = [](Config &) {};
};

// Grants and fences contend for one lease's gate while clock jumps expire its tenures.
void contend_for_one_gate(Config &config) {
    config.workload = Workload::grant_vs_fence;
    config.clients = 4;
    config.leases = 1;
}

// A session without a cached TID misses a row that moves during the search.
void watch_moving_rows(Config &config) {
    config.workload = Workload::renew;
    config.fault_rate = 1;
    config.clients = 6;
    config.watchers = 4;
    config.leases = 2;
}

// Cooling must outlast even a slow server restart. With a single lease, no other grant flushes the
// WAL between the release and the crash.
void long_cooling(Config &config) {
    config.workload = Workload::long_keep;
    config.clients = 3;
    config.leases = 1;
    config.baseline = 0;
    config.chaos = 5 * second;
}

// An abandoned tenure must outlast even a slow server restart.
void long_abandonment(Config &config) {
    with_recovery_grace(config);
    config.recovery_grace = 12 * second;
    config.chaos = 5 * second;
    config.clients = 3;
    config.nemeses = {"crash after grant"};
}

void baseline_only(Config &config) {
    config.baseline = 10 * second;
    config.chaos = 0;
}

const std::map<std::string, Mutant> mutants = {
    {"expiry-wrong-side", {{}, {Property::mutual_exclusion}}},
    {"expiry-not-tested", {{}, {Property::no_resurrection}}},
    {"gate-left-out", {{"pause client"}, {Property::fence_holds}}},
    {"gate-back-early", {{"clock"}, {Property::fence_holds}, contend_for_one_gate}},
    {"batch-ignores-fence", {{"pause client"}, {Property::fence_holds}}},
    {"batch-ignores-queue", {{}, {Property::queue_fairness}, baseline_only}},
    {"token-not-bumped", {{}, {Property::monotonic_tokens}}},
    {"some-of-all", {{}, {Property::all_or_none}}},
    {"fence-not-to-end", {{"pause client"}, {Property::fence_holds}}},
    {"clock-before-wait", {{}, {Property::mutual_exclusion, Property::no_false_denial}}},
    {"hint-not-checked", {{"purge"}, {Property::mutual_exclusion, Property::no_false_denial}}},
    {"missing-believed", {{"move", "snapshot"}, {Property::no_false_denial}, watch_moving_rows}},
    {"keep-asynchronous", {{"crash after keep"}, {Property::cooling_respected}, long_cooling}},
    {"unasked-end-lost", {{}, {Property::mutual_exclusion}, long_abandonment}},
    {"wake-up-lost", {{}, {Property::prompt_wakeup}, baseline_only}},
    {"purge-not-awaited", {{"purge"}, {Property::uncontended_try_succeeds}}},
    {"row-triggers-left-out",
     {{"repack"}, {Property::mutual_exclusion, Property::no_false_denial}}},
};

Config config_for(const Mutant &mutant, std::uint64_t seed) {
    Config config;
    config.seed = seed;
    config.nemeses = mutant.nemeses;
    config.fault_rate = 4;
    config.baseline = second;
    config.chaos = 10 * second;
    config.healing = 0;
    mutant.configure(config);
    return config;
}

std::map<Property, int> run_and_count_violations(const Config &config) {
    Report report;
    const Run run = chaos::run(config);
    const std::vector<Violation> violations = report.add(run);
    std::cout << report.summary();
    for (const std::string &line : report_violations(config, run, violations))
        std::cout << "  " << line << "\n";
    return count_by_property(violations);
}

} // namespace

BOOST_AUTO_TEST_CASE(with_fault, *boost::unit_test::disabled()) {
    const Mutant &mutant = mutants.at(std::getenv("LEASE_FAULT"));
    if (mutant.nemeses.count("repack") != 0)
        BOOST_TEST_REQUIRE(can_repack(), "pg_repack is not installed for this server");
    const Usec began = now();
    std::uint64_t seed = 0;
    int found = 0;
    while (found == 0 && now() - began < 120 * second) {
        const auto counts = run_and_count_violations(config_for(mutant, ++seed));
        for (const Property property : mutant.violates)
            found += counts.count(property) != 0 ? counts.at(property) : 0;
    }
    std::cout << found << " violations of the expected properties\nRUNS=" << seed << std::endl;
    BOOST_TEST(found > 0);
}

// Repeats the seeds that with_fault needed to find the bug.
BOOST_AUTO_TEST_CASE(without_fault, *boost::unit_test::disabled()) {
    const Mutant &mutant = mutants.at(std::getenv("LEASE_FAULT"));
    for (std::uint64_t seed = 1; seed <= std::stoull(std::getenv("RUNS")); seed++)
        BOOST_TEST(run_and_count_violations(config_for(mutant, seed)).empty());
}
