// Reports on the violations of one run, and on the totals of several runs.
#ifndef LEASE_CHAOS_REPORT_HPP
#define LEASE_CHAOS_REPORT_HPP

#include "checker.hpp"
#include "run.hpp"

namespace chaos {

// Returns one line for each of the first violations. If there are any, also dumps the history in
// chronological order to $TMPDIR/history.SEED, which KEEP=1 preserves for debugging.
std::vector<std::string> report_violations(const Config &config, const Run &run,
                                           const std::vector<Violation> &violations);

class Report {
public:
    // Checks the run, adds it to the totals, and returns its violations.
    std::vector<Violation> add(const Run &run);

    std::int64_t takeovers() const { return takeovers_; }
    int count(const std::string &fault) const;
    std::string summary() const;

private:
    int runs_ = 0;
    Usec duration_ = 0;
    std::size_t operations_ = 0;
    std::size_t writes_ = 0;
    std::int64_t grants_ = 0;
    std::int64_t takeovers_ = 0;
    std::size_t violations_ = 0;
    Usec longest_grant_gap_ = 0;
    std::map<std::string, int> faults_;
    std::map<Property, int> violations_by_property_;
    std::vector<Usec> try_latencies_;
    std::vector<Usec> wakeup_latencies_;
};

} // namespace chaos

#endif
