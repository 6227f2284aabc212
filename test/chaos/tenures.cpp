#include "tenures.hpp"

#include <algorithm>
#include <stdexcept>

namespace chaos {

Resolutions::Resolutions(const std::vector<Transaction> &transactions) {
    for (const Transaction &transaction : transactions)
        transactions_[{transaction.contender, transaction.id}] = &transaction;
}

Resolution Resolutions::of(const Operation &operation) const {
    if (operation.rolled_back || operation.outcome == Outcome::denied ||
        operation.outcome == Outcome::failed)
        return {};
    const bool acknowledged = operation.outcome == Outcome::ok;
    if (operation.transaction == 0)
        return {acknowledged ? Effect::definite : Effect::possible, operation.invoked,
                operation.completed};
    const auto found = transactions_.find({operation.contender, operation.transaction});
    if (found == transactions_.end())
        return {};
    const Transaction &transaction = *found->second;
    if (transaction.outcome == Outcome::denied || transaction.outcome == Outcome::failed)
        return {};
    const bool committed = transaction.outcome == Outcome::ok;
    return {acknowledged && committed ? Effect::definite : Effect::possible, transaction.invoked,
            committed ? transaction.completed : never};
}

bool observed_live(const Operation &operation) {
    return operation.outcome == Outcome::ok && operation.token != 0 &&
           operation.kind != Kind::write && operation.kind != Kind::break_lease;
}

bool is_acquisition(Kind kind) {
    return kind == Kind::try_acquire || kind == Kind::acquire;
}

Tenures::Tenures(const Resolutions &resolutions, const std::vector<const Operation *> &operations) {
    for (const Operation *operation : operations) {
        if (observed_live(*operation)) {
            Tenure tenure;
            tenure.token = operation->token;
            tenures_.push_back(tenure);
        }
        if (operation->kind == Kind::break_lease &&
            resolutions.of(*operation).effect != Effect::none)
            breaks_.push_back({operation->invoked, operation->completed});
    }
    const auto by_token = [](const Tenure &a, const Tenure &b) { return a.token < b.token; };
    std::sort(tenures_.begin(), tenures_.end(), by_token);
    const auto same = [](const Tenure &a, const Tenure &b) { return a.token == b.token; };
    tenures_.erase(std::unique(tenures_.begin(), tenures_.end(), same), tenures_.end());
    for (const Operation *operation : operations)
        if (observed_live(*operation))
            record(*operation, resolutions.of(*operation));
    propagate_bounds();
}

void Tenures::record(const Operation &operation, const Resolution &resolution) {
    Tenure &tenure = of(operation.token);
    if (operation.kind != Kind::read_token && operation.kind != Kind::watch)
        tenure.last_live = std::max(tenure.last_live, operation.invoked);
    if (resolution.effect == Effect::definite) {
        tenure.committed_by = std::min(tenure.committed_by, resolution.committed_by);
        // The operation may have seen its own transaction's grant, before that was committed.
        tenure.decided_by = std::min(tenure.decided_by, operation.completed);
    }
    if (!is_acquisition(operation.kind))
        return;
    if (tenure.contender == 0 || (resolution.effect == Effect::definite && tenure.grant == nullptr))
        tenure.contender = operation.contender;
    // The grant is the first acquisition that returned this token. Later ones only extend it.
    if (resolution.effect == Effect::definite &&
        (tenure.grant == nullptr || operation.invoked < tenure.grant->invoked))
        tenure.grant = &operation;
}

void Tenures::propagate_bounds() {
    for (std::size_t i = 1; i < tenures_.size(); i++)
        tenures_[i].earlier_last_live =
            std::max(tenures_[i - 1].earlier_last_live, tenures_[i - 1].last_live);
    for (std::size_t i = tenures_.size(); i > 1; i--) {
        const Tenure &later = tenures_[i - 1];
        tenures_[i - 2].later_committed_by = std::min(later.later_committed_by, later.committed_by);
    }
}

Tenure &Tenures::of(Token token) {
    const auto found =
        std::lower_bound(tenures_.begin(), tenures_.end(), token,
                         [](const Tenure &tenure, Token sought) { return tenure.token < sought; });
    if (found == tenures_.end() || found->token != token)
        throw std::logic_error("no such tenure");
    return *found;
}

Usec Tenures::remaining(const Guarantee &guarantee, Usec at, const ServerClock &clock) const {
    const Span elapsed{guarantee.since, at};
    return may_be_broken(elapsed) ? 0
                                  : std::max<Usec>(0, guarantee.min_expiry - clock.latest(elapsed));
}

bool Tenures::may_be_broken(Span span) const {
    return std::any_of(breaks_.begin(), breaks_.end(),
                       [&span](const Span &lease_break) { return lease_break.overlaps(span); });
}

} // namespace chaos
