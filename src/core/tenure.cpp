#include "tenure.hpp"

#include <limits>
#include <type_traits>

namespace lease {

// ereport(ERROR) uses longjmp, which skips destructors.
static_assert(std::is_trivially_destructible_v<Row>);
static_assert(std::is_trivially_destructible_v<Claim>);
static_assert(std::is_trivially_destructible_v<Tenure>);

namespace {

std::int64_t saturating_increment(std::int64_t count) noexcept {
    return count == std::numeric_limits<std::int64_t>::max() ? count : count + 1;
}

bool is_last_tenure_of(const Row &row, const Claim &claim) noexcept {
    return row.owner && *row.owner == claim.owner && (!claim.token || *claim.token == row.token);
}

} // namespace

State state_at(const Row *row, Usec now) noexcept {
    if (row == nullptr || !row->expiry || *row->expiry <= now)
        return State::available;
    return row->owner ? State::held : State::cooling;
}

ClaimStatus claim_status_at(const Row *row, const Claim &claim, Usec now) noexcept {
    if (state_at(row, now) != State::held)
        return row != nullptr && row->expiry && is_last_tenure_of(*row, claim)
                   ? ClaimStatus::expired
                   : ClaimStatus::not_held;
    if (*row->owner != claim.owner)
        return ClaimStatus::held_by_other;
    // Checked first, so that a caller without the role learns nothing about the current token.
    if (!claim.has_role)
        return ClaimStatus::other_role;
    return is_last_tenure_of(*row, claim) ? ClaimStatus::holder : ClaimStatus::other_tenure;
}

std::optional<Usec> timestamp_after(Usec now, Usec length) noexcept {
    Usec instant = 0;
    if (__builtin_add_overflow(now, length, &instant) || instant >= timestamp_end)
        return std::nullopt;
    return instant;
}

bool surely_expires_by(const Row *row, Usec instant) noexcept {
    if (row == nullptr)
        return true;
    const bool released_by_keeper = !row->owner && row->session_start;
    if (released_by_keeper || !row->renewed_at || !row->ttl || row->expiry > instant)
        return false;
    // A release overwrites the expiry, so reconstruct the one that a crash would bring back.
    const std::optional<Usec> expiry = timestamp_after(*row->renewed_at, *row->ttl);
    return expiry && *expiry <= instant;
}

std::optional<std::int64_t> min_next_token(const Row *row) noexcept {
    if (row == nullptr)
        return 1;
    if (row->token == std::numeric_limits<std::int64_t>::max())
        return std::nullopt;
    return row->token + 1;
}

Row row_after_grant(const Row *row, const Tenure &tenure) noexcept {
    Row next;
    if (row != nullptr) {
        next = *row;
        if (row->owner && row->expiry) {
            next.last_owner = row->owner;
            next.last_end = TenureEnd::expired;
            next.takeovers = saturating_increment(row->takeovers);
        }
    }
    next.owner = tenure.owner;
    next.expiry = tenure.expiry;
    next.token = tenure.token;
    next.granted_to = tenure.role;
    next.acquired_at = tenure.start;
    next.renewed_at = tenure.start;
    next.ttl = tenure.ttl;
    next.session_pid.reset();
    next.session_start.reset();
    next.grants = saturating_increment(next.grants);
    next.min_margin.reset();
    return next;
}

Row row_after_extension(const Row &row, Usec ttl, Usec expiry, Usec now) noexcept {
    Row next = row;
    // A manually edited expiry can be infinite, or make the subtraction overflow.
    Usec margin = 0;
    if (*row.expiry < timestamp_end && !__builtin_sub_overflow(*row.expiry, now, &margin) &&
        (!row.min_margin || margin < *row.min_margin))
        next.min_margin = margin;
    next.expiry = expiry;
    next.renewed_at = now;
    next.ttl = ttl;
    return next;
}

Row row_after_end(const Row &row, TenureEnd how, Usec available_from) noexcept {
    Row next = row;
    if (row.owner) {
        next.last_owner = row.owner;
        next.last_end = how;
    }
    next.owner.reset();
    next.expiry = available_from;
    next.session_pid.reset();
    next.session_start.reset();
    return next;
}

Row row_after_async_release(const Row &row, Usec available_from) noexcept {
    Row next = row_after_end(row, TenureEnd::released, available_from);
    next.session_start = row.session_start;
    return next;
}

Row row_after_attach(const Row &row, std::int32_t session_pid, Usec session_start) noexcept {
    Row next = row;
    next.session_pid = session_pid;
    next.session_start = session_start;
    return next;
}

Row row_after_detach(const Row &row) noexcept {
    Row next = row;
    next.session_pid.reset();
    next.session_start.reset();
    return next;
}

std::optional<Usec> renewal_due_at(const Row &row) noexcept {
    if (!row.expiry || !row.ttl || *row.ttl <= 0 || *row.expiry >= timestamp_end)
        return std::nullopt;
    return *row.expiry - (*row.ttl - *row.ttl / 3);
}

KeeperAction keeper_action(const Row &row, bool session_is_alive, Usec now) noexcept {
    if (state_at(&row, now) != State::held)
        return KeeperAction::detach;
    if (!session_is_alive)
        return KeeperAction::release;
    // Renew up to 5% of the TTL early, so that one wake-up of the keeper serves more leases.
    const std::optional<Usec> due = renewal_due_at(row);
    return due && *due - *row.ttl / 20 <= now ? KeeperAction::renew : KeeperAction::none;
}

std::optional<Usec> available_after_release(const Row &row, std::optional<Usec> keep,
                                            Usec now) noexcept {
    if (!keep)
        return now;
    const std::optional<Usec> kept_until = timestamp_after(row.acquired_at.value_or(now), *keep);
    if (!kept_until)
        return std::nullopt;
    return *kept_until > now ? *kept_until : now;
}

} // namespace lease
