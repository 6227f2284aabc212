// Stores the places of polling waiters (see place.hpp) in a hash table in shared memory. The first
// poll creates it, so other calls only read one word on a server where nobody polls.
//
// One LWLock protects the table. A lease's places are in one chain, in the order of their arrival.
//
// Invariant: only a place's own role removes it within a minute of its last poll, and no role or
// database can fill the table.
#ifndef LEASE_LEASE_PLACE_TABLE_HPP
#define LEASE_LEASE_PLACE_TABLE_HPP

#include "locks/gate.hpp"

namespace lease {

struct Place {
    static constexpr Usec lapse_time = 3000000;
    static constexpr Usec restore_time = 60000000;

    LOCKTAG gate; // includes the database
    Oid role;
    Usec since;
    Usec seen_at;       // the time of the last poll
    Usec ttl;           // 0 for a waiter for several leases, which cannot accept a hand-over
    std::int64_t offer; // the token of the last hand-over to this place, or 0
    char owner[max_name_length + 1];
    char name[max_name_length + 1];

    // A place ends even if the clock was set back.
    bool was_seen_within(Usec time, Usec now) const {
        return now - time < seen_at && seen_at < now + time;
    }
    bool is_live(Usec now) const { return was_seen_within(lapse_time, now); }
    bool is_forgotten(Usec now) const { return !was_seen_within(restore_time, now); }
};

class PlaceTable {
public:
    PlaceTable() = delete; // it exists only in shared memory

    // Both return null if shared memory is unavailable, and `find` also if nobody has polled yet.
    static PlaceTable *find();
    static PlaceTable *find_or_create();

    // Returns the table unless this lease certainly has no place. Takes no lock.
    static PlaceTable *find_for(const LOCKTAG &gate) {
        PlaceTable *table = find();
        return table != nullptr && pg_atomic_read_u32(&table->chain_of(gate)) != 0 ? table
                                                                                   : nullptr;
    }

    // When a backend last joined a queue, or 0. Needs no lock.
    pg_atomic_uint64 &arrival_of(const PGPROC *process) {
        Assert(process - ProcGlobal->allProcs < MaxBackends);
        return arrivals_[process - ProcGlobal->allProcs];
    }

    // Runs `callback` under the lock, which the functions below need. It must not wait.
    template <typename Callback> void with_lock(LWLockMode mode, Callback callback) {
        LWLockAcquire(&lock_, mode);
        callback();
        LWLockRelease(&lock_);
    }

    // Returns the lease's first place that is not forgotten and passes `test`, or null.
    template <typename Test> Place *first(const LOCKTAG &gate, Usec now, Test test) {
        for (Slot *slot = follow(chain_of(gate)); slot != nullptr; slot = follow(slot->next))
            if (is_same_tag(slot->place.gate, gate) && !slot->place.is_forgotten(now) &&
                test(slot->place))
                return &slot->place;
        return nullptr;
    }

    template <typename Visit> void for_each(Visit visit) {
        for (Link &chain : chains_)
            for (Slot *slot = follow(chain); slot != nullptr; slot = follow(slot->next))
                visit(slot->place);
    }

    // These two need the exclusive lock. add() returns null if the place's role or database has
    // used up its share. Both also drop forgotten places.
    Place *add(const Place &place);
    void remove(const Place &place, Usec now);

private:
    using Link = pg_atomic_uint32; // an index into slots_ plus one, or 0 at the end of a chain
    struct Slot {
        Link next;
        Place place;
    };
    static constexpr int capacity = 8192;
    static constexpr int chain_count = 4096;

    static void initialize(void *memory);
    Link &chain_of(const LOCKTAG &gate) {
        return chains_[(gate.locktag_field1 ^ gate.locktag_field2) % chain_count];
    }
    Slot *follow(Link &link) {
        const uint32 number = pg_atomic_read_u32(&link);
        return number == 0 ? nullptr : &slots_[number - 1];
    }
    template <typename Test> Link &remove_if(Link &chain, Test test);
    bool has_share_for(const Place &place);

    LWLock lock_;
    int count_;
    Link unused_;
    Link chains_[chain_count];
    Slot slots_[capacity];
    pg_atomic_uint64 arrivals_[FLEXIBLE_ARRAY_MEMBER]; // indexed like ProcGlobal->allProcs
};

} // namespace lease

#endif
