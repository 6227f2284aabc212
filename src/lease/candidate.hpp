// Publishes the backends that can accept a hand-over (see hand_over.hpp). A "candidate" is a
// backend that waits in lease_acquire(), and has put its owner, role and TTL in a shared memory
// slot. A table row would cost an XID, and pg_locks would expose the owner to all roles.
//
// Invariant: choosing and withdrawing both take the slot's spinlock, so a candidate that withdraws
// either learns that it was chosen, or can no longer be chosen. Only the lease's row tells whether
// the hand-over then committed.
#ifndef LEASE_LEASE_CANDIDATE_HPP
#define LEASE_LEASE_CANDIDATE_HPP

#include "lease/claim.hpp"

namespace lease {

// Call this before joining the queue. Returns false if shared memory is unavailable.
bool become_candidate(const Request &request, std::optional<Usec> deadline);

// Returns true if a holder has chosen this backend. Safe to call if it is not a candidate.
bool withdraw_candidacy();

// Returns true if the tenure with this token was handed over to this request.
bool was_chosen_for(const Request &request, std::int64_t token);

// A local copy of another backend's slot.
struct Candidate {
    std::string_view owner;
    std::string_view role;
    Usec ttl = 0;
    Usec sleeps_until = 0; // its deadline, or 0 for the queue's head, which our commit wakes
    const PGPROC *process = nullptr;
    std::uint64_t generation = 0; // tells successive waits of one backend apart
};

// Returns the head of the queue, if it is a candidate. Errors: those of attach_shared_memory().
std::optional<Candidate> first_candidate(const LOCKTAG &gate);

// Searches the whole queue for this owner and role, and returns the match that will wake up first.
// Errors: those of attach_shared_memory().
std::optional<Candidate> find_candidate(const LOCKTAG &gate, std::string_view owner,
                                        std::string_view role);

// Stores the new tenure's token in the candidate's slot. Returns false if it has withdrawn. The
// caller holds the gate exclusively.
bool choose_candidate(const Candidate &candidate, std::int64_t token);

// Returns the backend that this tenure was handed over to, even if it has left the queue. Returns
// null if there is none, or if it has reused its slot for another wait.
const PGPROC *process_chosen_for(const LOCKTAG &gate, std::int64_t token);

} // namespace lease

#endif
