#include "writes.hpp"

#include "text.hpp"

#include <algorithm>
#include <set>
#include <utility>

namespace chaos {

namespace {

using Violations = std::vector<Violation>;

std::string describe(const Write &write) {
    return text("write ", write.number, " of lease ", write.lease, ", of contender ",
                write.contender, " with token ", write.token);
}

std::vector<Write> writes_of(const History &history, int lease) {
    std::vector<Write> writes;
    for (const Write &write : history.writes)
        if (write.lease == lease)
            writes.push_back(write);
    std::sort(writes.begin(), writes.end(),
              [](const Write &a, const Write &b) { return a.number < b.number; });
    return writes;
}

// Returns true if the writer had an acquisition with an unknown outcome, and a later operation
// confirmed that it held the lease with this token.
bool has_learned_token_later(const History &history, const Write &write) {
    Usec first_unknown = never;
    Usec last_confirmed = 0;
    for (const Operation &operation : history.operations) {
        const Kind kind = operation.kind;
        if (operation.lease != write.lease || operation.contender != write.contender)
            continue;
        if (is_acquisition(kind) && operation.outcome == Outcome::unknown)
            first_unknown = std::min(first_unknown, operation.invoked);
        const bool names_owner =
            kind == Kind::renew || kind == Kind::read_token || kind == Kind::attach;
        if (names_owner && observed_live(operation) && operation.token == write.token)
            last_confirmed = std::max(last_confirmed, operation.invoked);
    }
    return first_unknown < last_confirmed;
}

void check_owners(const History &history, int lease, const std::vector<Write> &writes,
                  Violations &violations) {
    std::set<std::pair<Token, int>> owners;
    for (const Operation &operation : history.operations)
        if (operation.lease == lease && observed_live(operation) && is_acquisition(operation.kind))
            owners.emplace(operation.token, operation.contender);
    for (const Write &write : writes) {
        const auto first = owners.lower_bound({write.token, 0});
        const bool has_known_owner = first != owners.end() && first->first == write.token;
        const bool is_own = has_known_owner ? owners.count({write.token, write.contender}) != 0
                                            : has_learned_token_later(history, write);
        if (!is_own)
            violations.push_back({Property::writer_owns_token,
                                  text(describe(write), ", which it was never granted")});
    }
}

void check_order(const std::vector<Write> &writes, Violations &violations) {
    Token largest = 0;
    std::int64_t before_tenure = 0; // how many writes the earlier tenures made
    for (std::size_t i = 0; i < writes.size(); i++) {
        const Write &write = writes[i];
        if (write.number != static_cast<std::int64_t>(i) + 1)
            violations.push_back(
                {Property::writes_exactly_once, text(describe(write), " is at position ", i + 1)});
        if (write.token < largest)
            violations.push_back({Property::writes_in_order,
                                  text(describe(write), " follows a write with token ", largest)});
        if (write.token > largest) {
            largest = write.token;
            before_tenure = write.number - 1;
        }
        if (write.writes_seen < before_tenure)
            violations.push_back({Property::no_lost_update, text(describe(write), " had seen only ",
                                                                 write.writes_seen, " writes")});
    }
}

void check_exactly_once(const History &history, const Resolutions &resolutions, int lease,
                        const std::vector<Write> &writes, Violations &violations) {
    std::map<std::pair<int, std::int64_t>, int> counts;
    for (const Write &write : writes)
        counts[{write.contender, write.id}]++;
    for (const Operation &operation : history.operations) {
        if (operation.lease != lease || operation.kind != Kind::write)
            continue;
        const Effect effect = resolutions.of(operation).effect;
        const int count = counts[{operation.contender, operation.id}];
        const int min_count = effect == Effect::definite ? 1 : 0;
        const int max_count = effect == Effect::none ? 0 : 1;
        if (count < min_count || count > max_count)
            violations.push_back(
                {Property::writes_exactly_once,
                 text(chaos::describe(operation), " was applied ", count, " times")});
    }
}

} // namespace

void check_writes(const History &history, const Resolutions &resolutions, int lease,
                  std::vector<Violation> &violations) {
    const std::vector<Write> writes = writes_of(history, lease);
    check_owners(history, lease, writes, violations);
    check_order(writes, violations);
    check_exactly_once(history, resolutions, lease, writes, violations);
}

} // namespace chaos
