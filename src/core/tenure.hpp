// The rules of leases: what a row means at a given time, and what the next row is.
// Invariant: at most one tenure of a row is live at any time, and each tenure has a larger token
// than the one before it. The functions are pure: they get the time as an argument, and neither
// allocate nor throw. Texts are views that the caller keeps.
#ifndef LEASE_CORE_TENURE_HPP
#define LEASE_CORE_TENURE_HPP

#include "duration.hpp"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

namespace lease {

// The first time that a timestamp cannot represent (in the year 294277).
constexpr Usec timestamp_end = 9223371331200000000;

// The maximum length of a name or an owner, in bytes.
constexpr std::size_t max_name_length = 255;

// How a tenure ended.
enum class TenureEnd : std::uint8_t { released, expired, broken };

// One row of dist_lock. An empty optional is SQL's NULL.
struct Row {
    std::optional<std::string_view> owner;
    std::optional<Usec> expiry;
    std::int64_t token = 0;
    std::optional<std::string_view> granted_to; // role
    std::optional<Usec> acquired_at;
    std::optional<Usec> renewed_at;
    std::optional<Usec> ttl;
    std::optional<std::int32_t> session_pid;
    std::optional<Usec> session_start;
    std::int64_t grants = 0;
    std::int64_t takeovers = 0;
    std::optional<Usec> min_margin;
    std::optional<std::string_view> last_owner;
    std::optional<TenureEnd> last_end;
};

// At any time, a lease with or without a row is in exactly one of these states.
enum class State : std::uint8_t {
    held,      // has an owner and an expiry in the future
    cooling,   // has no owner, but is not available before its expiry
    available, // anything else
};

// An owner who claims to hold a lease.
struct Claim {
    std::string_view owner;
    std::optional<std::int64_t> token; // if given, the claim is for the tenure with this token
    bool has_role = true;              // has the privileges of the role that the row was granted to
};

// Whether a claim is right. All values but `holder` give the reason why not.
enum class ClaimStatus : std::uint8_t {
    holder,
    not_held,      // no owner holds the lease, and the last tenure was not the claimed one
    expired,       // the claimed tenure was the last one, and expired
    held_by_other, // another owner holds the lease
    other_tenure,  // the owner holds the lease, but with another token
    other_role,    // the owner holds the lease, but the caller lacks the privileges of its role
};

// `row` is null if the lease has no row.
State state_at(const Row *row, Usec now) noexcept;
ClaimStatus claim_status_at(const Row *row, const Claim &claim, Usec now) noexcept;

// Returns now + length, or nothing if no timestamp can represent it.
std::optional<Usec> timestamp_after(Usec now, Usec length) noexcept;

// Returns true if the row's last tenure ends by this time even if its release is undone. That is
// not so after row_after_async_release(). `row` is null if the lease has no row.
bool surely_expires_by(const Row *row, Usec instant) noexcept;

// Returns the smallest token that the next tenure may have, or nothing if no token is left.
std::optional<std::int64_t> min_next_token(const Row *row) noexcept;

// A new tenure.
struct Tenure {
    std::string_view owner;
    std::string_view role;
    Usec ttl = 0;
    Usec expiry = 0;
    std::int64_t token = 0;
    Usec start = 0;
};

// These functions return the next row. The caller has checked that the operation is allowed.
// row_after_grant() needs an available lease, row_after_end() one that is held or cooling, and the
// others a lease that is held. A cooling lease keeps the end of its last tenure.
Row row_after_grant(const Row *row, const Tenure &tenure) noexcept;
Row row_after_extension(const Row &row, Usec ttl, Usec expiry, Usec now) noexcept;
Row row_after_end(const Row &row, TenureEnd how, Usec available_from) noexcept;
Row row_after_attach(const Row &row, std::int32_t session_pid, Usec session_start) noexcept;
Row row_after_detach(const Row &row) noexcept;

// Returns the row of an attached lease after its release. The row keeps session_start, which makes
// the next grant durable, and with it the release.
Row row_after_async_release(const Row &row, Usec available_from) noexcept;

// What the keeper must do with a row that is attached to a session.
enum class KeeperAction : std::uint8_t {
    none,    // nothing yet
    renew,   // a third of the ttl has passed
    release, // the session has ended
    detach,  // the tenure has ended
};
KeeperAction keeper_action(const Row &row, bool session_is_alive, Usec now) noexcept;

// Returns when a held row must be renewed. Returns nothing if it never must, because its ttl or
// expiry was changed manually.
std::optional<Usec> renewal_due_at(const Row &row) noexcept;

// Returns when a lease becomes available that is released at `now`. `keep` is the minimum time from
// the grant until then. Returns nothing if no timestamp can represent the result.
std::optional<Usec> available_after_release(const Row &row, std::optional<Usec> keep,
                                            Usec now) noexcept;

} // namespace lease

#endif
