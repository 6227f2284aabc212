// The notes of holders, in the table dist_lock_note.
// Invariants: a note belongs to one tenure, because its row has the token. So a note needs no
// change when its tenure ends. No call waits for a transaction that uses the note of another
// tenure.
#ifndef LEASE_LEASE_NOTE_HPP
#define LEASE_LEASE_NOTE_HPP

#include "lease/claim.hpp"

namespace lease {

// The maximum length of a note, in bytes.
constexpr std::size_t max_note_length = 1000;

// Replaces the note of the claimant's tenure, or removes it. Returns false if the claimant does not
// hold the lease. Errors: 40001, 55P03, 40P01, 57014 if another transaction changes the same note.
bool set_note(Table &table, std::string_view name, const Claim &claim,
              std::optional<std::string_view> note);

// Deletes the notes of these leases whose token is smaller than `token`. Skips those that another
// transaction uses.
void delete_notes(const Table &table, ArrayType *names, std::int64_t token);

} // namespace lease

#endif
