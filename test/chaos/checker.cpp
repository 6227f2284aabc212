#include "checker.hpp"

#include "contender_checker.hpp"
#include "metrics.hpp"
#include "tenures.hpp"
#include "text.hpp"
#include "writes.hpp"

#include <algorithm>
#include <set>
#include <tuple>

namespace chaos {

namespace {

using Violations = std::vector<Violation>;
using Operations = std::vector<const Operation *>;

// Returns the lease's operations, grouped by contender and in invocation order.
Operations operations_on(const History &history, int lease) {
    Operations operations;
    for (const Operation &operation : history.operations)
        if (operation.lease == lease)
            operations.push_back(&operation);
    std::sort(operations.begin(), operations.end(), [](const Operation *a, const Operation *b) {
        return std::tie(a->contender, a->id) < std::tie(b->contender, b->id);
    });
    return operations;
}

void check_observations(const Operations &operations, const Resolutions &resolutions,
                        Tenures &tenures, Violations &violations) {
    for (const Operation *operation : operations) {
        if (!observed_live(*operation))
            continue;
        const Tenure &tenure = tenures.of(operation->token);
        if (operation->invoked > tenure.later_committed_by)
            violations.push_back(
                {tenure.grant == operation ? Property::monotonic_tokens
                                           : Property::mutual_exclusion,
                 text(describe(*operation), ": a tenure with a larger token began ",
                      operation->invoked - tenure.later_committed_by, " us before")});
        // The token of an uncommitted grant can be reused after a crash.
        if (is_acquisition(operation->kind) && operation->contender != tenure.contender &&
            resolutions.of(*operation).effect == Effect::definite)
            violations.push_back(
                {Property::monotonic_tokens,
                 text(describe(*operation), ": the token was also granted to contender ",
                      tenure.contender, ", so it is not unique")});
    }
}

// Returns the time by which a tenure with a larger token had been granted. Ignores grants in the
// fence's own transaction, which the fence does not block, and which commit together with it.
Usec later_decided_by(const Operation &fence, Tenures &tenures) {
    Usec by = never;
    for (const Tenure &tenure : tenures.all()) {
        const Operation *grant = tenure.grant;
        const bool own = grant != nullptr && grant->contender == fence.contender &&
                         grant->transaction == fence.transaction;
        if (tenure.token > fence.token && !own)
            by = std::min(by, tenure.decided_by);
    }
    return by;
}

void check_fences(const Operations &operations, const Resolutions &resolutions, Tenures &tenures,
                  Violations &violations) {
    for (const Operation *operation : operations) {
        if (operation->kind != Kind::fence || operation->transaction == 0)
            continue;
        const Resolution resolution = resolutions.of(*operation);
        if (resolution.effect != Effect::definite)
            continue;
        const Usec later = later_decided_by(*operation, tenures);
        if (resolution.commit_invoked > later)
            violations.push_back(
                {Property::fence_holds,
                 text(describe(*operation), ": its COMMIT was invoked ",
                      resolution.commit_invoked - later, " us after a later grant")});
    }
}

// Returns true if every other session must have seen the lease as held during all of `span`.
bool held_throughout(const Tenure &tenure, Span span, const ServerClock &clock,
                     const Tenures &tenures) {
    const std::vector<Guarantee> &all = tenure.guarantees;
    for (auto guarantee = all.begin(); guarantee != all.end(); ++guarantee) {
        // A guarantee applies until the next is visible, or the holder may have ended the tenure.
        const auto next = guarantee + 1;
        const bool is_contiguous = next != all.end() && next->since == guarantee->superseded_at;
        const Usec to =
            std::min(span.to, is_contiguous ? next->visible_by : guarantee->superseded_at);
        if (guarantee->visible_by > span.from || to <= span.from)
            continue;
        // A renewal that is still in flight may already have shortened the tenure for others.
        const auto may_have_ended = [&](const Guarantee &candidate) {
            return candidate.since <= to && tenures.remaining(candidate, to, clock) == 0;
        };
        if (std::any_of(guarantee, all.end(), may_have_ended))
            return false;
        if (to == span.to)
            return true;
        span.from = to;
    }
    return false;
}

void check_watchers(const Operations &operations, const ServerClock &clock, Tenures &tenures,
                    Violations &violations) {
    for (const Operation *operation : operations) {
        if (operation->kind != Kind::watch || operation->outcome != Outcome::denied)
            continue;
        const Span when{operation->invoked, operation->completed};
        for (const Tenure &tenure : tenures.all())
            // The holder's transaction sees its own uncommitted changes to the tenure.
            if ((operation->transaction == 0 || operation->contender != tenure.contender) &&
                held_throughout(tenure, when, clock, tenures))
                violations.push_back({Property::no_false_denial,
                                      text(describe(*operation), ": saw no holder, but token ",
                                           tenure.token, " was live")});
    }
}

// Returns how long an earlier tenure's guarantee still had to run when `grant` completed, or 0.
Usec overlap_with(const Guarantee &guarantee, const Operation &grant, const ServerClock &clock,
                  const Tenures &tenures) {
    const bool applies =
        guarantee.since <= grant.completed && grant.completed < guarantee.superseded_at;
    return applies ? tenures.remaining(guarantee, grant.completed, clock) : 0;
}

void check_grant(const Operation &grant, const Tenure &earlier, const ServerClock &clock,
                 const Tenures &tenures, Violations &violations) {
    for (const Guarantee &guarantee : earlier.guarantees)
        if (const Usec overlap = overlap_with(guarantee, grant, clock, tenures); overlap > 0)
            violations.push_back(
                {Property::mutual_exclusion, text(describe(grant), ": token ", earlier.token,
                                                  " was valid for ", overlap, " us more")});
    if (const Usec overlap = overlap_with(earlier.cooling, grant, clock, tenures); overlap > 0)
        violations.push_back(
            {Property::cooling_respected,
             text(describe(grant), ": the lease was cooling for ", overlap, " us more")});
}

void check_grants(const ServerClock &clock, Tenures &tenures, Violations &violations) {
    constexpr std::ptrdiff_t look_back = 10;
    const std::vector<Tenure> &all = tenures.all();
    for (auto tenure = all.begin(); tenure != all.end(); ++tenure)
        if (tenure->grant != nullptr)
            for (auto earlier = tenure - std::min(look_back, tenure - all.begin());
                 earlier != tenure; ++earlier)
                check_grant(*tenure->grant, *earlier, clock, tenures, violations);
}

void check_liveness(const History &history, const Operations &operations,
                    const Resolutions &resolutions, int lease, Violations &violations) {
    if (history.healing.to == 0)
        return;
    const auto granted = [&](const Operation *operation) {
        return is_acquisition(operation->kind) && history.healing.contains(operation->completed) &&
               resolutions.of(*operation).effect == Effect::definite;
    };
    if (std::none_of(operations.begin(), operations.end(), granted))
        violations.push_back(
            {Property::liveness, text("lease ", lease, " was not granted in the healing phase")});
}

// Returns the smallest token granted to any waiter that `queue_read` may have seen. Returns 0 if
// one of those waiters got no token, because it may have left the queue.
Token first_token_of_queue(const Operation &queue_read, const Operations &operations) {
    Token first = 0;
    for (const Operation *call : operations) {
        if (call->kind != Kind::acquire || !Span{call->invoked, call->completed}.overlaps(
                                               {queue_read.invoked, queue_read.completed}))
            continue;
        if (!observed_live(*call))
            return 0;
        first = first == 0 ? call->token : std::min(first, call->token);
    }
    return first;
}

// After a contender has seen waiters, its next try must not start a tenure before one of them does.
void check_queue(const Operations &operations, Tenures &tenures, Violations &violations) {
    const Operation *queue_read = nullptr;
    for (const Operation *operation : operations) {
        if (operation->kind == Kind::read_queue && operation->outcome == Outcome::ok)
            queue_read = operation;
        if (operation->kind != Kind::try_acquire || queue_read == nullptr)
            continue;
        if (operation->contender == queue_read->contender && observed_live(*operation) &&
            tenures.of(operation->token).grant == operation &&
            operation->token < first_token_of_queue(*queue_read, operations))
            violations.push_back(
                {Property::queue_fairness, text(describe(*operation), ": overtook a waiter")});
        queue_read = nullptr;
    }
}

void check_lease(const History &history, const Resolutions &resolutions, int lease,
                 Violations &violations) {
    const Operations operations = operations_on(history, lease);
    const ServerClock clock(history.clock_jumps);
    Tenures tenures(resolutions, operations);
    check_observations(operations, resolutions, tenures, violations);
    check_fences(operations, resolutions, tenures, violations);

    for (auto from = operations.begin(); from != operations.end();) {
        ContenderChecker checker(history, resolutions, tenures, violations);
        const int contender = (*from)->contender;
        for (; from != operations.end() && (*from)->contender == contender; ++from)
            checker.step(**from);
        checker.finish();
    }
    check_grants(clock, tenures, violations);
    check_watchers(operations, clock, tenures, violations);
    check_queue(operations, tenures, violations);
    check_liveness(history, operations, resolutions, lease, violations);
}

// A denied try must never leak a lock. It can waste an XID if it finds the lease free, and another
// transaction updates or locks the row in the microseconds before its own update. That happens once
// in many thousands of tries, so the limit still catches a bug that wastes an XID on every try, or
// after every wait.
void check_denied_tries(const History &history, Violations &violations) {
    for (const std::string &lock : history.leaked_locks)
        violations.push_back({Property::denied_try_is_free, lock});
    const auto denied_tries =
        std::count_if(history.operations.begin(), history.operations.end(), [](const auto &o) {
            return o.kind == Kind::try_acquire && o.outcome == Outcome::denied;
        });
    if (static_cast<std::int64_t>(history.wasted_xids.size()) > 1 + denied_tries / 1000)
        for (const std::string &xid : history.wasted_xids)
            violations.push_back({Property::denied_try_is_free, xid});
}

// A released lease is available from its release time on the server's clock, so a backward clock
// jump can explain a denial.
void check_uncontended_denials(const History &history, Violations &violations) {
    for (const Span &denial : history.uncontended_denials)
        if (std::none_of(history.clock_jumps.begin(), history.clock_jumps.end(),
                         [&](const ClockJump &jump) {
                             return denial.overlaps({jump.from, jump.to});
                         }))
            violations.push_back({Property::uncontended_try_succeeds,
                                  text("a try on an uncontended lease was denied, "
                                       "from ",
                                       denial.from, " to ", denial.to)});
}

} // namespace

const char *name_of(Property property) {
    constexpr const char *names[] = {
        "mutual exclusion",         "no resurrection",  "all or none",         "no false denial",
        "cooling respected",        "monotonic tokens", "fence holds",         "writer owns token",
        "writes in order",          "no lost update",   "writes exactly once", "denied try is free",
        "uncontended try succeeds", "liveness",         "queue fairness",      "prompt wakeup",
        "no unexpected errors"};
    return names[static_cast<int>(property)];
}

std::vector<Violation> check(const History &history) {
    Violations violations;
    const Resolutions resolutions(history.transactions);
    for (int lease = 0; lease < history.leases; lease++) {
        check_lease(history, resolutions, lease, violations);
        check_writes(history, resolutions, lease, violations);
    }
    check_wakeup_latency(history, resolutions, violations);
    check_denied_tries(history, violations);
    check_uncontended_denials(history, violations);
    for (const std::string &error : history.unexpected_errors)
        violations.push_back({Property::no_unexpected_errors, error});
    return violations;
}

std::map<Property, int> count_by_property(const std::vector<Violation> &violations) {
    std::map<Property, int> counts;
    for (const Violation &violation : violations)
        counts[violation.property]++;
    return counts;
}

} // namespace chaos
