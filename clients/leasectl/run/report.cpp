#include "leasectl/run/report.hpp"

#include "leasectl/text/duration.hpp"
#include "leasectl/text/log.hpp"

namespace leasectl {

namespace {

// The latencies include renewals that timed out, counted with the time that leasectl waited.
std::string statistics(const Renewals &renewals, const Tenure &tenure, bool lost) {
    const Latency &latency = renewals.latency();
    const std::uint64_t timed_out = latency.count() - renewals.succeeded();
    std::string line = counted(renewals.succeeded(), "renewal");
    if (timed_out > 0)
        line += " and " + counted(timed_out, "attempt") + " without a response";
    line += ", p50 " + format_duration(latency.percentile(50)) + ", p99 " +
            format_duration(latency.percentile(99));
    if (!lost) // a lost lease had no time left
        line += ", at least " + format_duration(std::max<Usec>(renewals.min_remaining(), 0)) +
                " of " + format_duration(tenure.ttl) + " were left";
    return line;
}

} // namespace

void report_renewals(const Renewals &renewals, const Tenure &tenure, bool lost, bool verbose) {
    const Latency &latency = renewals.latency();
    if (renewals.succeeded() == 0) {
        if (latency.count() > 0)
            say("no renewal succeeded, " + counted(latency.count(), "attempt") +
                " got no response");
        else if (verbose)
            say(renewals.error().empty() ? "no renewals: the command ended before the first one"
                                         : "no renewal succeeded: " + renewals.error());
        return;
    }
    if (verbose || lost || renewals.min_remaining() < tenure.ttl / 3)
        say(statistics(renewals, tenure, lost));
    const Usec p99 = latency.percentile(99);
    if (tenure.ttl < 10 * p99)
        say("warning: the TTL of " + format_duration(tenure.ttl) +
            " is less than ten times the latency of renewals (p99 " + format_duration(p99) +
            "); raise --ttl");
}

} // namespace leasectl
