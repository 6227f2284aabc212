// The history of a run: the invocation and completion of each operation, and the committed writes,
// which are read from the tables at the end. A contender is one lease owner. Like a process in
// Jepsen, it is a logical identity, so a restarted client is a new contender.
// Invariant: if an operation took effect, it did so between `invoked` and `completed`.
#ifndef LEASE_CHAOS_HISTORY_HPP
#define LEASE_CHAOS_HISTORY_HPP

#include "timing.hpp"

#include <cstdint>
#include <map>
#include <string>
#include <vector>

namespace chaos {

using Token = std::int64_t;

enum class Kind : int {
    try_acquire, // lease_try and its variants; for the successor, lease_hand_over
    acquire,     // lease_acquire, lease_acquire_all
    renew,       // lease_renew, lease_renew_all
    release,     // lease_release and its variants, lease_hand_over
    read_token,  // lease_token, lease_set_note
    watch,       // lease_watch, which returns the token of any owner
    fence,
    attach,
    write, // a fenced write
    break_lease,
    read_queue, // looks for waiters in the view `leases`
};

// `unknown` is Jepsen's :info, so the operation may have taken effect. `denied` and `failed` both
// had no effect, but only `denied` says something about the lease, which the checker can verify.
enum class Outcome : int { unknown, ok, denied, failed };

struct Operation {
    Kind kind = Kind::try_acquire;
    Outcome outcome = Outcome::unknown;
    int contender = 0;
    int lease = 0;
    std::int64_t id = 0;          // increases with each invocation by this contender
    std::int64_t transaction = 0; // a Transaction::id of this contender, or 0 for autocommit
    Token token = 0;              // returned by or passed to the call, or 0
    Usec duration = -1;           // the TTL; for a release, `keep` or -1
    Usec invoked = 0;
    Usec completed = never;
    bool rolled_back = false; // by ROLLBACK TO SAVEPOINT
};

// An explicit transaction whose COMMIT or PREPARE was sent. One without this record was rolled
// back.
struct Transaction {
    int contender = 0;
    std::int64_t id = 0;
    Outcome outcome = Outcome::unknown; // `ok` means committed
    Usec invoked = 0;
    Usec completed = never;
};

// A committed write, as read from its table. All writes under one lease increment the same register
// row and lock it until they commit, so `number` gives their commit order.
struct Write {
    int lease;
    std::int64_t number; // 1, 2, 3...
    Token token;
    int contender;
    std::int64_t id;          // Operation::id
    std::int64_t writes_seen; // the register's value that the writer had read
};

struct History {
    int leases = 0;
    Usec recovery_grace = 0;
    std::vector<Operation> operations;
    std::vector<Transaction> transactions;
    std::vector<Write> writes;
    std::vector<ClockJump> clock_jumps;
    std::vector<Span> crashes; // the server crashed at some point in each span
    std::vector<std::string> unexpected_errors;
    std::vector<std::string> leaked_locks; // locks left by denied tries
    std::vector<std::string> wasted_xids;  // XIDs assigned to denied tries
    std::vector<Span> uncontended_denials; // denied tries on a lease with only one contender
    Span baseline{0, 0};                   // the phase before the first fault
    Span healing{0, 0};                    // the phase after the last fault
};

} // namespace chaos

#endif
