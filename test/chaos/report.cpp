#include "report.hpp"

#include "metrics.hpp"
#include "text.hpp"

#include <algorithm>
#include <cstdlib>
#include <fstream>

namespace chaos {

namespace {

void append(std::vector<Usec> &all, const std::vector<Usec> &more) {
    all.insert(all.end(), more.begin(), more.end());
}

void dump_history(const History &history, const std::string &path) {
    constexpr const char *outcomes[] = {"unknown", "ok", "denied", "failed"};
    std::multimap<Usec, std::string> lines;
    for (const Operation &entry : history.operations)
        lines.emplace(entry.invoked,
                      text(describe(entry), ", duration ", entry.duration, ", completed ",
                           entry.completed, ": ", outcomes[static_cast<int>(entry.outcome)],
                           ", transaction ", entry.transaction,
                           entry.rolled_back ? ", rolled back to savepoint" : ""));
    for (const Transaction &entry : history.transactions)
        lines.emplace(entry.invoked,
                      text("end of transaction ", entry.id, " of contender ", entry.contender,
                           " at ", entry.invoked, " to ", entry.completed, ": ",
                           outcomes[static_cast<int>(entry.outcome)]));
    for (const ClockJump &entry : history.clock_jumps)
        lines.emplace(entry.from,
                      text("clock offset ", entry.offset, " at ", entry.from, " to ", entry.to));
    for (const Span &entry : history.crashes)
        lines.emplace(entry.from, text("crash at ", entry.from, " to ", entry.to));
    std::ofstream file(path);
    for (const auto &[at, line] : lines)
        file << line << "\n";
}

} // namespace

std::vector<std::string> report_violations(const Config &config, const Run &run,
                                           const std::vector<Violation> &violations) {
    constexpr std::size_t max_lines = 20;
    if (!violations.empty())
        dump_history(run.history, text(std::getenv("TMPDIR"), "/history.", config.seed));
    std::vector<std::string> lines;
    for (std::size_t i = 0; i < std::min(max_lines, violations.size()); i++)
        lines.push_back(text("SEED=", config.seed, ", ", name_of(violations[i].property), ": ",
                             violations[i].description));
    return lines;
}

std::vector<Violation> Report::add(const Run &run) {
    std::vector<Violation> violations = check(run.history);
    runs_++;
    duration_ += run.duration;
    operations_ += run.history.operations.size();
    writes_ += run.history.writes.size();
    const Resolutions resolutions(run.history.transactions);
    grants_ += count_grants(run.history, resolutions);
    takeovers_ += run.takeovers;
    violations_ += violations.size();
    longest_grant_gap_ = std::max(longest_grant_gap_, run.longest_grant_gap);
    for (const auto &[name, count] : run.faults)
        faults_[name] += count;
    for (const auto &[property, count] : count_by_property(violations))
        violations_by_property_[property] += count;
    append(try_latencies_, try_latencies(run.history));
    append(wakeup_latencies_, wakeup_latencies(run.history, resolutions));
    return violations;
}

int Report::count(const std::string &fault) const {
    const auto found = faults_.find(fault);
    return found != faults_.end() ? found->second : 0;
}

std::string Report::summary() const {
    std::string out =
        text(runs_, " runs, ", duration_ / second, " s: ", operations_, " operations, ", grants_,
             " grants, ", takeovers_, " takeovers, ", writes_, " fenced writes; at most ",
             longest_grant_gap_ / millisecond, " ms between grants\n", "  baseline: p99 of ",
             try_latencies_.size(), " tries ", percentile(try_latencies_, 99), " us, median of ",
             wakeup_latencies_.size(), " wakeups ", percentile(wakeup_latencies_, 50),
             " us\n  faults: ");
    const char *separator = "";
    for (const auto &[name, count] : faults_) {
        out += text(separator, name, " ", count);
        separator = ", ";
    }
    out += text(faults_.empty() ? "none" : "", "\n  violations: ", violations_, "\n");
    for (const auto &[property, count] : violations_by_property_)
        out += text("    ", name_of(property), ": ", count, "\n");
    return out;
}

} // namespace chaos
