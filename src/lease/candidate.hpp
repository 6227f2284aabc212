// The sessions to which a holder can hand its lease over: those that wait in lease_acquire. Each
// one writes its owner, role and ttl to shared memory, where the holder reads them.
// Invariant: a session that withdraws either learns that it was chosen, or cannot be chosen any
// more. Only the row tells whether the hand-over has committed.
#ifndef LEASE_LEASE_CANDIDATE_HPP
#define LEASE_LEASE_CANDIDATE_HPP

#include "lease/claim.hpp"

namespace lease {

// Makes this session a candidate, before it joins the queue. Returns false if there is no shared
// memory for that.
bool become_candidate(const Request &request, std::optional<Usec> deadline);

// Ends the candidacy of this session, if it has one. Returns true if a holder has chosen it.
bool withdraw_candidacy();

// Returns true if a holder has begun the tenure with this token for this call.
bool was_chosen_for(const Request &request, std::int64_t token);

struct Candidate {
    std::string_view owner;
    std::string_view role;
    Usec ttl = 0;
    Usec sleeps_until = 0; // its deadline; 0 for the first in the queue, which a commit wakes
    const PGPROC *process = nullptr;
    std::uint64_t generation = 0; // distinguishes the calls of the process
};

// Returns the first session in the queue, if it is a candidate. Errors: those of
// attach_shared_memory().
std::optional<Candidate> first_candidate(const LOCKTAG &gate);

// Returns the candidate with this owner and role that wakes first. Errors: as
// above.
std::optional<Candidate> find_candidate(const LOCKTAG &gate, std::string_view owner,
                                        std::string_view role);

// Tells the candidate the token of its tenure. Returns false if it has withdrawn. The caller holds
// the gate in exclusive mode.
bool choose_candidate(const Candidate &candidate, std::int64_t token);

// Returns the process that a holder has chosen for this tenure, also after it has left the queue.
// Returns null if there is none, or if it has become a candidate again.
const PGPROC *process_chosen_for(const LOCKTAG &gate, std::int64_t token);

} // namespace lease

#endif
