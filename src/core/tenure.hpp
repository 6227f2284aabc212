// The state machine of a lease: what its row in the table dist_lock means at a given time, and
// which row each operation produces. Expiry needs no write, because the state is computed from the
// clock.
//
// Invariant: a lease has at most one current tenure, and each tenure has a larger token than the
// one before it.
//
// These functions take the time as an argument, and neither allocate nor throw. Strings are views
// into memory that the caller owns. A null `const Row *` stands for a lease that has no row.
#ifndef LEASE_CORE_TENURE_HPP
#define LEASE_CORE_TENURE_HPP

#include "duration.hpp"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string_view>

namespace lease {

// PostgreSQL's END_TIMESTAMP: the first time that is out of range (in the year 294277).
constexpr Usec timestamp_end = 9223371331200000000;

// The maximum length of a name or an owner, in bytes.
constexpr std::size_t max_name_length = 255;

enum class TenureEnd : std::uint8_t { released, expired, broken };

// One row of dist_lock, without its key, the lease's name. An empty optional is SQL's NULL.
// Administrators can edit the table, so any combination of values can occur.
struct Row {
    std::optional<std::string_view> owner; // cleared by a release, but not by expiry
    std::optional<Usec> expiry;            // after a release: when the lease becomes available
    std::int64_t token = 0;
    std::optional<std::string_view> granted_to; // the SQL role that the tenure belongs to
    std::optional<Usec> acquired_at;
    std::optional<Usec> renewed_at;
    std::optional<Usec> ttl;
    std::optional<std::int32_t> session_pid; // with session_start: the session it is attached to
    std::optional<Usec> session_start;       // without an owner: see row_after_async_release()
    std::int64_t grants = 0;
    std::int64_t takeovers = 0;                 // grants that replaced an expired tenure
    std::optional<Usec> min_margin;             // least time left at any renewal of this tenure
    std::optional<std::string_view> last_owner; // with last_end: the previous tenure
    std::optional<TenureEnd> last_end;
};

// At any time, a lease is in exactly one of these states.
enum class State : std::uint8_t {
    held,      // has an owner and an expiry in the future
    cooling,   // has no owner, but cannot be acquired before its expiry
    available, // free or expired
};

// What a caller presents to show that it holds a lease, for example to renew or release it.
struct Claim {
    std::string_view owner;
    std::optional<std::int64_t> token; // if set, only the tenure with this token matches
    bool has_role = true;              // the caller has the privileges of Row::granted_to
};

// The result of checking a claim. Every value except `holder` is a reason for rejecting it.
enum class ClaimStatus : std::uint8_t {
    holder,
    not_held,      // no owner holds the lease, and the last tenure was not the claimed one
    expired,       // the claimed tenure was the last one, and expired
    held_by_other, // another owner holds the lease
    other_tenure,  // the owner holds the lease, but with another token
    other_role,    // the owner holds the lease, but the caller lacks the privileges of its role
};

State state_at(const Row *row, Usec now) noexcept;
ClaimStatus claim_status_at(const Row *row, const Claim &claim, Usec now) noexcept;

// Returns now + length, or nullopt if that is out of range for a timestamp.
std::optional<Usec> timestamp_after(Usec now, Usec length) noexcept;

// Returns true if the row's latest tenure expires by `instant` even if a crash undoes its release.
// Always false after row_after_async_release(), and always true if there is no row.
bool surely_expires_by(const Row *row, Usec instant) noexcept;

// Returns the smallest token that the next tenure may have, or nullopt on overflow.
std::optional<std::int64_t> min_next_token(const Row *row) noexcept;

// The parameters of a new tenure.
struct Tenure {
    std::string_view owner;
    std::string_view role;
    Usec ttl = 0;
    Usec expiry = 0;
    std::int64_t token = 0;
    Usec start = 0;
};

// The state transitions. The caller must have checked the state: row_after_grant() needs an
// available lease, row_after_end() a held or cooling one, and the others a held one, except that
// any row can be detached. Ending a cooling time leaves last_owner and last_end unchanged.
Row row_after_grant(const Row *row, const Tenure &tenure) noexcept;
Row row_after_extension(const Row &row, Usec ttl, Usec expiry, Usec now) noexcept;
Row row_after_end(const Row &row, TenureEnd how, Usec available_from) noexcept;
Row row_after_attach(const Row &row, std::int32_t session_pid, Usec session_start) noexcept;
Row row_after_detach(const Row &row) noexcept;

// The keeper's release of an attached lease, if it commits asynchronously. The row keeps
// session_start as a marker, which makes surely_expires_by() false. The next grant then commits
// synchronously, and its WAL flush covers this release too.
Row row_after_async_release(const Row &row, Usec available_from) noexcept;

// What the keeper must do with a row that is attached to a session.
enum class KeeperAction : std::uint8_t {
    none,    // nothing yet
    renew,   // a third of the TTL has passed
    release, // the session has ended
    detach,  // the tenure has ended
};
KeeperAction keeper_action(const Row &row, bool session_is_alive, Usec now) noexcept;

// Returns when the keeper should renew a held lease, or nullopt for never, which happens only if
// the TTL or expiry was edited manually.
std::optional<Usec> renewal_due_at(const Row &row) noexcept;

// Returns when a lease that is released at `now` becomes available. `keep` is measured from the
// acquisition, and the lease is cooling for what is left of it. Returns nullopt on overflow.
std::optional<Usec> available_after_release(const Row &row, std::optional<Usec> keep,
                                            Usec now) noexcept;

} // namespace lease

#endif
