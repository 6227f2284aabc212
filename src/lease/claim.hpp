// Checks whether an owner holds a lease, and explains why not.
// Invariant: a lease is changed for its holder only if the claim was right at a time that was read
// after all waits.
#ifndef LEASE_LEASE_CLAIM_HPP
#define LEASE_LEASE_CLAIM_HPP

#include "storage/row_lock.hpp"
#include "storage/row_write.hpp"

namespace lease {

// What a call asks for: a tenure of this owner that lasts for the ttl.
struct Request {
    std::string_view name;
    Claim claim;
    Usec ttl;
    bool only_new_tenure = false; // a current tenure of the owner counts as one of another owner
    bool is_candidate = false;    // a holder can hand the lease over to this call
    NewRow *deferred_insert = nullptr; // receives a missing row, with the outcome insert_deferred
};

// Returns the status of the claim, including the role of the caller.
ClaimStatus claim_status(LeaseTuple &lease, const Claim &claim, Usec now);

// Prepares the row of a tenure for a change, after waiting for transactions that have locked the
// row. Sets `now` to the time after that. Returns false if the claim may have become wrong: check
// it again.
bool prepare_held_row(LeaseTuple &lease, const Claim &claim, Usec *now);

// Calls `change(lease, now)` for a lease that the claimant holds and whose row is `allowed`.
// Repeats this until `change` returns true. Returns false if the claim is wrong or the row is not
// allowed. Errors: 55P03, 40P01, 57014 while it waits for the row.
template <typename Allowed, typename Change>
bool change_as_holder(Table &table, std::string_view name, const Claim &claim, Allowed allowed,
                      Change change) {
    for (;;) {
        CHECK_FOR_INTERRUPTS();
        LeaseTuple lease = find_tuple(table, name);
        Usec now = read_clock();
        const bool held =
            claim_status(lease, claim, now) == ClaimStatus::holder && allowed(lease.row);
        if (held && prepare_held_row(lease, claim, &now) && allowed(lease.row) &&
            change(lease, now))
            return true;
        unpin_tuple(lease);
        if (!held)
            return false;
    }
}

inline bool any_row(const Row &) {
    return true;
}

// These functions return text for messages, in the current memory context.

// Completes the message `lease "x" is ...`.
const char *claim_status_phrase(ClaimStatus status);

// Returns a sentence that explains the status of the claim. `row` is null if the lease has no row.
const char *claim_status_detail(ClaimStatus status, const Row *row, const Claim &claim, Usec now);

// Describes the last tenure of the row.
const char *describe_tenure(const Row &row);

// Returns " 3.2 s ago", or an empty text if the time is unknown.
const char *format_time_ago(const std::optional<Usec> &instant, Usec now);

} // namespace lease

#endif
