// Stores the text that a holder publishes with lease_set_note(), in the table dist_lock_note.
// Invariants: a note is keyed by name and token, so it needs no update when its tenure ends. No
// call waits for a transaction that has locked the note of another tenure.
#ifndef LEASE_LEASE_NOTE_HPP
#define LEASE_LEASE_NOTE_HPP

#include "lease/claim.hpp"

namespace lease {

// The maximum length of a note, in bytes.
constexpr std::size_t max_note_length = 1000;

// Sets or clears the tenure's note. Returns false if the claim is rejected. Errors: serialization
// failure, lock timeout, deadlock or cancel if another transaction is changing the same note.
bool set_note(Table &table, std::string_view name, const Claim &claim,
              std::optional<std::string_view> note);

// Deletes these leases' notes with a token below `token`, skipping locked rows.
void delete_notes(const Table &table, ArrayType *names, std::int64_t token);

} // namespace lease

#endif
