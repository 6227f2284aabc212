#include "lease/candidate.hpp"

#include "locks/gate.hpp"
#include "locks/shared_memory.hpp"
#include "locks/wake.hpp"
#include "session/role.hpp"

extern "C" {
#include "storage/spin.h"
}

namespace lease {

namespace {

// A wait that ends in an error leaves its entry behind. That is harmless, because holders only
// consider backends that hold or await the queue lock.
struct Entry {
    int pid; // 0 after the withdrawal
    std::uint64_t generation;
    LOCKTAG gate;
    Usec ttl;
    Usec deadline;
    std::int64_t token; // 0 until a holder chooses the candidate
    char role[NAMEDATALEN];
    char owner[max_name_length + 1];
};

struct Slot {
    slock_t mutex;
    Entry entry;
};

// Backends with different versions of lease.so attach to the same segment, so a new layout of Slot
// needs a new name.
constexpr const char *segment_name = "lease candidates 1";

Slot *slots; // indexed like ProcGlobal->allProcs; null until this backend attaches

void initialize_slots(void *memory) {
    for (int i = 0; i < MaxBackends; i++) {
        Slot &slot = ((Slot *)memory)[i];
        SpinLockInit(&slot.mutex);
        slot.entry = {};
    }
}

void attach_slots() {
    if (slots == nullptr)
        slots = (Slot *)attach_shared_memory(segment_name, mul_size(MaxBackends, sizeof(Slot)),
                                             initialize_slots);
}

bool try_attach_slots() {
    return slots != nullptr ||
           try_shared_memory(attach_slots, "session cannot accept the hand-over of a lease",
                             "The session keeps waiting, and can acquire the lease once it is "
                             "released or expires.");
}

// `callback` runs under the slot's spinlock, so it must only copy and compare.
template <typename Callback> auto with_entry(const PGPROC *process, Callback callback) {
    Assert(process - ProcGlobal->allProcs < MaxBackends);
    Slot &slot = slots[process - ProcGlobal->allProcs];
    SpinLockAcquire(&slot.mutex);
    const auto result = callback(slot.entry);
    SpinLockRelease(&slot.mutex);
    return result;
}

// `process` was just seen in this lease's queue. It may have left since, and is null if it exited.
std::optional<Candidate> candidate_of(const PGPROC *process, const LOCKTAG &gate, bool is_first) {
    if (process == nullptr)
        return std::nullopt;
    attach_slots();
    const Entry found = with_entry(process, [](const Entry &entry) { return entry; });
    if (found.pid == 0 || found.pid != process->pid || !is_same_tag(found.gate, gate))
        return std::nullopt;
    return Candidate{pstrdup(found.owner),
                     latest_role_name(pstrdup(found.role)),
                     found.ttl,
                     is_first ? 0 : found.deadline,
                     process,
                     found.generation};
}

} // namespace

bool become_candidate(const Request &request, std::optional<Usec> deadline) {
    if (!try_attach_slots())
        return false;
    const Usec end = deadline.value_or(timestamp_end);
    Entry next = {MyProcPid, 0, gate_tag(request.name), request.ttl, end, 0, {}, {}};
    const std::string_view role = current_role();
    Assert(role.size() < sizeof(next.role) && request.claim.owner.size() < sizeof(next.owner));
    memcpy(next.role, role.data(), role.size());
    memcpy(next.owner, request.claim.owner.data(), request.claim.owner.size());
    return with_entry(MyProc, [&next](Entry &entry) {
        next.generation = entry.generation + 1;
        entry = next;
        return true;
    });
}

bool withdraw_candidacy() {
    if (slots == nullptr)
        return false;
    return with_entry(MyProc, [](Entry &entry) {
        entry.pid = 0;
        return entry.token != 0;
    });
}

bool was_chosen_for(const Request &request, std::int64_t token) {
    return request.is_candidate && token != 0 &&
           with_entry(MyProc, [token](const Entry &entry) { return entry.token == token; });
}

std::optional<Candidate> first_candidate(const LOCKTAG &gate) {
    return candidate_of(head_of_queue(gate), gate, true);
}

std::optional<Candidate> find_candidate(const LOCKTAG &gate, std::string_view owner,
                                        std::string_view role) {
    if (!has_waiters(gate))
        return std::nullopt;
    const LockData *locks = GetLockStatusData();
    std::optional<Candidate> found;
    for (int i = 0; i < locks->nelements; i++) {
        const LockInstanceData &lock = locks->locks[i];
        if (!is_same_tag(lock.locktag, queue_tag(gate)))
            continue;
        const std::optional<Candidate> waiting =
            candidate_of(BackendPidGetProc(lock.pid), gate, lock.holdMask != 0);
        if (waiting && waiting->owner == owner && waiting->role == role &&
            (!found || waiting->sleeps_until < found->sleeps_until))
            found = waiting;
    }
    return found;
}

const PGPROC *process_chosen_for(const LOCKTAG &gate, std::int64_t token) {
    if (token == 0 || !try_attach_slots())
        return nullptr;
    const auto is_chosen = [&gate, token](const Entry &entry) {
        return entry.token == token && is_same_tag(entry.gate, gate);
    };
    for (int i = 0; i < MaxBackends; i++) {
        const PGPROC *process = &ProcGlobal->allProcs[i];
        if (with_entry(process, is_chosen))
            return process;
    }
    return nullptr;
}

bool choose_candidate(const Candidate &candidate, std::int64_t token) {
    return with_entry(candidate.process, [&candidate, token](Entry &entry) {
        const bool still_waits = entry.pid != 0 && entry.generation == candidate.generation;
        if (still_waits)
            entry.token = token;
        return still_waits;
    });
}

} // namespace lease
