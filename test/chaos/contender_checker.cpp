#include "contender_checker.hpp"

#include "text.hpp"

#include <algorithm>

namespace chaos {

void ContenderChecker::step(const Operation &operation) {
    const Resolution resolution = resolutions_.of(operation);
    if (observed_live(operation) && operation.kind != Kind::watch)
        on_live(operation, resolution);
    else if (operation.outcome == Outcome::denied)
        on_denied(operation);
    else if (operation.outcome != Outcome::failed) // even an aborted transaction saw its own change
        on_indeterminate(operation, resolution);
}

void ContenderChecker::on_live(const Operation &operation, const Resolution &resolution) {
    if (operation.token != token_)
        begin_tenure(operation);
    else
        check_not_ended(operation);
    // A released tenure can be live again only if a crash lost the release.
    Tenure &tenure = tenures_.of(token_);
    tenure.cooling.superseded_at = std::min(tenure.cooling.superseded_at, operation.invoked);
    switch (operation.kind) {
    case Kind::try_acquire:
    case Kind::acquire:
    case Kind::renew:
        extend(operation, resolution);
        break;
    case Kind::release:
        release(operation, resolution.effect);
        break;
    case Kind::attach:
        end_guarantee(operation.invoked);
        attached_ = true;
        break;
    default:
        break;
    }
}

void ContenderChecker::check_not_ended(const Operation &operation) {
    if (attached_ || may_be_in_flight_)
        return;
    if (released_after_ != 0 && !crashed_within({released_after_, operation.completed}))
        violations_.push_back(
            {Property::no_resurrection, text(describe(operation), ": it was released ",
                                             operation.invoked - released_after_, " us ago")});
    else if (clock_.earliest({operation.invoked, operation.completed}) > max_expiry_)
        violations_.push_back(
            {Property::no_resurrection,
             text(describe(operation), ": it expired ",
                  clock_.earliest({operation.invoked, operation.completed}) - max_expiry_,
                  " us ago")});
}

// An owner can get a lease only through an acquisition, which must then return the token.
void ContenderChecker::check_acknowledged(const Operation &operation) {
    if (is_acquisition(operation.kind))
        acknowledged_.insert(operation.token);
    else if (!may_have_acquired_ && acknowledged_.count(operation.token) == 0)
        violations_.push_back({Property::all_or_none,
                               text(describe(operation), ": no acquisition returned this token")});
}

void ContenderChecker::begin_tenure(const Operation &operation) {
    end_guarantee(operation.invoked);
    check_acknowledged(operation);
    token_ = operation.token;
    released_after_ = 0;
    // Unless this operation is the grant, the expiry is unknown and the lease may be attached.
    const bool granted = tenures_.of(token_).grant == &operation;
    max_expiry_ = granted ? 0 : never;
    attached_ = attached_ && !granted;
    grant_is_known_ = granted && !may_have_acquired_;
}

// Returns the span in which the operation took effect. However long a grant waited, it was decided
// only after all earlier tenures had ended.
Span ContenderChecker::execution_window(const Operation &operation) const {
    const Tenure &tenure = tenures_.of(operation.token);
    Span span{operation.invoked, operation.completed};
    if (tenure.grant == &operation)
        span.from = std::min(std::max(span.from, tenure.earlier_last_live), span.to);
    return span;
}

void ContenderChecker::extend(const Operation &operation, const Resolution &resolution) {
    const Effect effect = resolution.effect;
    const Usec earliest = clock_.earliest(execution_window(operation)) + operation.duration;
    const Usec latest = clock_.latest(execution_window(operation)) + operation.duration;
    Guarantee next = guarantee_;
    end_guarantee(operation.invoked);
    if (effect == Effect::definite)
        max_expiry_ = latest;
    else if (max_expiry_ != never)
        max_expiry_ = std::max(max_expiry_, latest);

    if (effect == Effect::definite) {
        next = {operation.invoked, never, earliest, resolution.committed_by};
    } else { // possibly rolled back, but visible to its own transaction
        next.min_expiry = std::min(next.min_expiry, earliest);
        next.visible_by = std::max(next.visible_by, operation.invoked);
    }
    next.since = next.since == never ? never : operation.invoked;
    if (next.since != never && !attached_ && !may_be_in_flight_)
        guarantee_ = next;
}

void ContenderChecker::release(const Operation &operation, Effect effect) {
    end_guarantee(operation.invoked);
    if (effect != Effect::definite)
        return;
    released_after_ = operation.invoked;
    Tenure &tenure = tenures_.of(operation.token);
    if (operation.duration < 0 || !grant_is_known_)
        return;
    const Span granted{tenure.grant->invoked, tenure.grant->completed};
    tenure.cooling = {operation.invoked, never, clock_.earliest(granted) + operation.duration};
}

void ContenderChecker::end_guarantee(Usec at) {
    if (guarantee_.since == never)
        return;
    guarantee_.superseded_at = at;
    tenures_.of(token_).guarantees.push_back(guarantee_);
    guarantee_ = {};
}

void ContenderChecker::on_denied(const Operation &operation) {
    const bool is_current_tenure = operation.token == 0 || operation.token == token_;
    // The holder's own wait may time out if another transaction has locked the row.
    if (!is_current_tenure || operation.kind == Kind::acquire || operation.kind == Kind::watch ||
        guarantee_.since == never || may_be_in_flight_)
        return;
    // The server may have lost the tenure in a crash, or be in its recovery period, which starts
    // shortly after it begins to accept connections.
    if (history_.recovery_grace > 0 &&
        crashed_within({guarantee_.since - 2 * history_.recovery_grace, operation.completed}))
        return;
    if (const Usec left = tenures_.remaining(guarantee_, operation.completed, clock_); left > 0)
        violations_.push_back(
            {Property::no_false_denial, text(describe(operation), " was denied: token ", token_,
                                             " was valid for ", left, " us more")});
}

void ContenderChecker::on_indeterminate(const Operation &operation, const Resolution &resolution) {
    const bool changes = is_acquisition(operation.kind) || operation.kind == Kind::renew ||
                         operation.kind == Kind::release || operation.kind == Kind::attach;
    if (!changes)
        return;
    end_guarantee(operation.invoked);
    token_ = 0; // treat the next observation as a new tenure
    may_have_acquired_ = may_have_acquired_ || is_acquisition(operation.kind);
    attached_ = attached_ || operation.kind == Kind::attach;
    if (resolution.effect == Effect::possible && operation.completed == never)
        may_be_in_flight_ = true;
}

bool ContenderChecker::crashed_within(Span span) const {
    return std::any_of(history_.crashes.begin(), history_.crashes.end(),
                       [&span](const Span &crash) { return crash.overlaps(span); });
}

} // namespace chaos
