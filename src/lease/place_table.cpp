#include "lease/place_table.hpp"

#include "locks/shared_memory.hpp"

namespace lease {

namespace {

// Backends with different versions of lease.so attach to the same segment, so a new layout of
// PlaceTable needs a new name.
constexpr const char *segment_name = "lease places 1";

PlaceTable *attached;
const volatile dsm_handle *handle; // null until this backend has looked it up
bool has_failed = false;           // only a poll tries again after that

void try_for_places(void (*work)()) {
    if (IsInParallelMode()) // which allows no subtransaction before PostgreSQL 17
        return;
    has_failed = !try_shared_memory(work, "session cannot use the places of polling waiters",
                                    "The session can acquire leases out of their order.");
}

void move_link(pg_atomic_uint32 &to, pg_atomic_uint32 &from) {
    pg_atomic_write_u32(&to, pg_atomic_read_u32(&from));
}

} // namespace

PlaceTable *PlaceTable::find() {
    if (attached != nullptr || has_failed)
        return attached;
    if (handle == nullptr)
        try_for_places([] { handle = shared_memory_handle(segment_name); });
    return handle != nullptr && *handle != DSM_HANDLE_INVALID ? find_or_create() : nullptr;
}

PlaceTable *PlaceTable::find_or_create() {
    if (attached == nullptr)
        try_for_places([] {
            const Size size = sizeof(PlaceTable) + MaxBackends * sizeof(pg_atomic_uint64);
            attached = (PlaceTable *)attach_shared_memory(segment_name, size, initialize);
        });
    return attached;
}

void PlaceTable::initialize(void *memory) {
    PlaceTable &table = *(PlaceTable *)memory;
    LWLockInitialize(&table.lock_, server::new_lock_tranche("LeasePlaces"));
    table.count_ = 0;
    pg_atomic_init_u32(&table.unused_, 1);
    for (Link &chain : table.chains_)
        pg_atomic_init_u32(&chain, 0);
    for (int i = 0; i < capacity; i++)
        pg_atomic_init_u32(&table.slots_[i].next, i + 1 < capacity ? i + 2 : 0);
    for (int i = 0; i < MaxBackends; i++)
        pg_atomic_init_u64(&table.arrivals_[i], 0);
}

// Returns the link at the end of the chain.
template <typename Test> PlaceTable::Link &PlaceTable::remove_if(Link &chain, Test test) {
    Link *link = &chain;
    while (Slot *slot = follow(*link)) {
        if (!test(slot->place)) {
            link = &slot->next;
            continue;
        }
        const uint32 number = pg_atomic_read_u32(link);
        move_link(*link, slot->next);
        move_link(slot->next, unused_);
        pg_atomic_write_u32(&unused_, number);
        count_--;
    }
    return *link;
}

// A role gets a place while it has fewer than are free, so it can take at most half of what the
// others have left. A database can take three quarters, however many roles it has. Another eighth
// is left for its roles that have only a few places.
bool PlaceTable::has_share_for(const Place &place) {
    if (count_ < capacity / 2)
        return true;
    const Usec now = place.seen_at;
    for (Link &chain : chains_)
        remove_if(chain, [&place, now](const Place &other) {
            return other.role == place.role ? !other.is_live(now) : other.is_forgotten(now);
        });
    int of_role = 0;
    int of_database = 0;
    for_each([&](const Place &other) {
        of_role += other.role == place.role ? 1 : 0;
        of_database += other.gate.locktag_field1 == place.gate.locktag_field1 ? 1 : 0;
    });
    const int unused = capacity - count_;
    const bool is_modest = of_role < 64 && unused > capacity / 8;
    return of_role < unused && (of_database < 3 * unused || is_modest);
}

Place *PlaceTable::add(const Place &place) {
    if (!has_share_for(place))
        return nullptr;
    Link &end = remove_if(chain_of(place.gate), [&place](const Place &other) {
        return other.is_forgotten(place.seen_at);
    });
    Slot &slot = *follow(unused_);
    slot.place = place;
    move_link(end, unused_);
    move_link(unused_, slot.next);
    pg_atomic_write_u32(&slot.next, 0);
    count_++;
    return &slot.place;
}

void PlaceTable::remove(const Place &place, Usec now) {
    remove_if(chain_of(place.gate), [&place, now](const Place &other) {
        return &other == &place || other.is_forgotten(now);
    });
}

} // namespace lease
