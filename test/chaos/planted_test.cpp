// The checker finds the fault that LEASE_FAULT names, and nothing without it. test/faults/run runs
// the first case on a build with this patch, and then the second one on the product.
#include "nemesis.hpp"
#include "report.hpp"

#include <boost/test/unit_test.hpp>

#include <cstdlib>
#include <iostream>

using namespace chaos;

namespace {

// What goes wrong besides, so that it shows, by what it shows, and what else the run needs.
struct Planted {
    std::set<std::string> nemeses;
    std::set<Promise> shows;
    void (*arrange)(Plan &) = [](Plan &) {};
};

// Clients come to the gate of one lease while the clock takes its tenures away.
void at_one_gate(Plan &plan) {
    plan.habit = Habit::duel;
    plan.clients = 4;
    plan.leases = 1;
}

// A session without a cached TID misses a row that moves during the search.
void rows_on_the_move(Plan &plan) {
    plan.habit = Habit::renew;
    plan.haste = 1;
    plan.clients = 6;
    plan.watchers = 4;
    plan.leases = 2;
}

// What is kept must last for longer than the server takes to start again.
void long_kept(Plan &plan) {
    plan.clients = 3;
    plan.leases = 2;
    plan.longest_ttl = 3 * second;
}

// The tenure of an absent holder must outlast even a slow start of the server.
void long_absent(Plan &plan) {
    with_recovery_grace(plan);
    plan.grace = 12 * second;
    plan.chaos = 5 * second;
    plan.clients = 3;
    plan.nemeses = {"crash after grant"};
}

void in_peace(Plan &plan) {
    plan.calm = 10 * second;
    plan.chaos = 0;
}

const std::map<std::string, Planted> faults = {
    {"expiry-wrong-side", {{}, {Promise::one_holder}}},
    {"expiry-not-tested", {{}, {Promise::expired_is_lost}}},
    {"gate-left-out", {{"stop"}, {Promise::fence_holds}}},
    {"gate-back-early", {{"clock"}, {Promise::fence_holds}, at_one_gate}},
    {"batch-ignores-fence", {{"stop"}, {Promise::fence_holds}}},
    {"batch-ignores-queue", {{}, {Promise::queue_first}, in_peace}},
    {"token-not-bumped", {{}, {Promise::tokens_rise}}},
    {"some-of-all", {{}, {Promise::all_or_none}}},
    {"fence-not-to-end", {{"stop"}, {Promise::fence_holds}}},
    {"clock-before-wait", {{}, {Promise::one_holder, Promise::holder_is_told_so}}},
    {"hint-not-checked", {{"purge"}, {Promise::one_holder, Promise::holder_is_told_so}}},
    {"missing-believed", {{"move", "snapshot"}, {Promise::holder_is_told_so}, rows_on_the_move}},
    {"keep-asynchronous", {{"crash after keep"}, {Promise::kept_free}, long_kept}},
    {"unasked-end-lost", {{}, {Promise::one_holder}, long_absent}},
    {"wake-up-lost", {{}, {Promise::prompt}, in_peace}},
    {"purge-not-awaited", {{"purge"}, {Promise::free_is_granted}}},
    {"row-triggers-left-out", {{"repack"}, {Promise::one_holder, Promise::holder_is_told_so}}},
};

Plan plan_for(const Planted &fault, std::uint64_t seed) {
    Plan plan;
    plan.seed = seed;
    plan.nemeses = fault.nemeses;
    plan.haste = 4;
    plan.calm = second;
    plan.chaos = 10 * second;
    plan.healing = 0;
    fault.arrange(plan);
    return plan;
}

std::map<Promise, int> broken_in_run(const Plan &plan) {
    Report report;
    const Run run = chaos::run(plan);
    const std::vector<Violation> violations = report.add(run);
    std::cout << report.in_words();
    for (const std::string &line : tell(plan, run, violations))
        std::cout << "  " << line << "\n";
    return count_by_promise(violations);
}

} // namespace

BOOST_AUTO_TEST_CASE(with_fault, *boost::unit_test::disabled()) {
    const Planted &fault = faults.at(std::getenv("LEASE_FAULT"));
    if (fault.nemeses.count("repack") != 0)
        BOOST_TEST_REQUIRE(can_repack(), "pg_repack is not installed for this server");
    const Usec began = now();
    std::uint64_t seed = 0;
    int found = 0;
    while (found == 0 && now() - began < 120 * second) {
        const auto counts = broken_in_run(plan_for(fault, ++seed));
        for (const Promise promise : fault.shows)
            found += counts.count(promise) != 0 ? counts.at(promise) : 0;
    }
    std::cout << found << " violations of what the fault breaks\nRUNS=" << seed << std::endl;
    BOOST_TEST(found > 0);
}

// Repeats as many runs as the first case has needed.
BOOST_AUTO_TEST_CASE(without_fault, *boost::unit_test::disabled()) {
    const Planted &fault = faults.at(std::getenv("LEASE_FAULT"));
    for (std::uint64_t seed = 1; seed <= std::stoull(std::getenv("RUNS")); seed++)
        BOOST_TEST(broken_in_run(plan_for(fault, seed)).empty());
}
