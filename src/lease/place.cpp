#include "lease/place.hpp"

#include "locks/wait.hpp"
#include "locks/wake.hpp"

namespace lease {

namespace {

auto belongs_to(std::string_view owner, Oid role) {
    return [owner, role](const Place &place) { return place.role == role && place.owner == owner; };
}

// Calls `change(table, place)` under the exclusive lock. Returns false if there is no such place.
template <typename Change>
bool change_place(const LOCKTAG &gate, std::string_view owner, Oid role, Change change) {
    PlaceTable *table = PlaceTable::find_for(gate);
    Place *place = nullptr;
    if (table != nullptr)
        table->with_lock(LW_EXCLUSIVE, [&] {
            place = table->first(gate, read_clock(), belongs_to(owner, role));
            if (place != nullptr)
                change(*table, *place);
        });
    return place != nullptr;
}

template <typename Test> std::optional<Place> copy_place(const LOCKTAG &gate, Test test) {
    std::optional<Place> copy;
    if (PlaceTable *table = PlaceTable::find_for(gate))
        table->with_lock(LW_SHARED, [&] {
            if (const Place *place = table->first(gate, read_clock(), test))
                copy = *place;
        });
    return copy;
}

std::optional<Place> first_live_place(const LOCKTAG &gate) {
    const Usec now = read_clock();
    return copy_place(gate, [now](const Place &place) { return place.is_live(now); });
}

struct Standing {
    int places_ahead = 0; // counts only live ones
    Place *own = nullptr; // valid only under the lock
    Usec since = timestamp_end;
};

// The caller holds the table's lock.
Standing standing_of(PlaceTable &table, const LOCKTAG &gate, std::string_view owner, Usec now) {
    Standing standing;
    const auto is_own = belongs_to(owner, GetUserId());
    standing.own = table.first(gate, now, [&](const Place &place) {
        if (is_own(place))
            return true;
        standing.places_ahead += place.is_live(now) ? 1 : 0;
        return false;
    });
    if (standing.own != nullptr)
        standing.since = standing.own->since;
    return standing;
}

// The backend wins a tie, and so does one that arrived before the table existed.
bool arrived_before(const PGPROC *process, Usec since) {
    return (Usec)pg_atomic_read_u64(&PlaceTable::find()->arrival_of(process)) <= since;
}

bool head_arrived_before(const LOCKTAG &gate, Usec since) {
    const PGPROC *head = head_of_queue(gate);
    return head != nullptr && arrived_before(head, since);
}

// This reads the PGPROCs without a lock, because the count only informs the client.
int count_backends_before(const LOCKTAG &gate, Usec since) {
    if (!head_arrived_before(gate, since))
        return 0;
    const LOCKTAG queue = queue_tag(gate);
    int count = 1;
    for (int i = 0; i < MaxBackends; i++) {
        const PGPROC *process = &ProcGlobal->allProcs[i];
        const LOCK *awaited = ((const volatile PGPROC *)process)->waitLock;
        if (awaited != nullptr && is_same_tag(awaited->tag, queue) &&
            arrived_before(process, since))
            count++;
    }
    return count;
}

} // namespace

std::optional<Usec> yield_to_waiters(const LOCKTAG &gate, std::string_view owner,
                                     QueuePosition position) {
    PlaceTable *table = PlaceTable::find_for(gate);
    if (table == nullptr)
        return position == QueuePosition::none && has_waiters(gate) ? std::optional<Usec>(0)
                                                                    : std::nullopt;
    if (position == QueuePosition::head) {
        const std::optional<Place> first = first_live_place(gate);
        if (!first || arrived_before(MyProc, first->since))
            return std::nullopt;
        return first->seen_at + Place::lapse_time;
    }
    Standing standing;
    table->with_lock(LW_SHARED, [&] { standing = standing_of(*table, gate, owner, read_clock()); });
    if (standing.places_ahead > 0 || head_arrived_before(gate, standing.since))
        return 0;
    return std::nullopt;
}

int keep_place(std::string_view name, std::string_view owner, Usec ttl) {
    Place next = {gate_tag(name), GetUserId(), 0, 0, ttl, 0, {}, {}};
    Assert(owner.size() < sizeof(next.owner) && name.size() < sizeof(next.name));
    memcpy(next.owner, owner.data(), owner.size());
    memcpy(next.name, name.data(), name.size());
    PlaceTable *table = PlaceTable::find_or_create();
    if (table == nullptr)
        return has_waiters(next.gate) ? 2 : 1;
    Standing standing;
    table->with_lock(LW_EXCLUSIVE, [&] {
        next.since = next.seen_at = read_clock();
        standing = standing_of(*table, next.gate, owner, next.seen_at);
        if (standing.own == nullptr) {
            table->add(next);
            return;
        }
        standing.own->seen_at = next.seen_at;
        standing.own->ttl = ttl;
    });
    return 1 + standing.places_ahead + count_backends_before(next.gate, standing.since);
}

void leave_place(const LOCKTAG &gate, std::string_view owner) {
    if (change_place(gate, owner, GetUserId(), [](PlaceTable &table, const Place &place) {
            table.remove(place, read_clock());
        }))
        wake_at_commit(gate);
}

std::optional<std::int64_t> leave_settled_place(const LOCKTAG &gate, std::string_view owner,
                                                std::int64_t settled_offer) {
    std::int64_t offer = 0;
    if (!change_place(gate, owner, GetUserId(), [&](PlaceTable &table, const Place &place) {
            offer = place.offer;
            if (offer == settled_offer)
                table.remove(place, read_clock());
        }))
        return std::nullopt;
    wake_at_commit(gate);
    return offer;
}

std::int64_t note_arrival(const LOCKTAG &gate, std::string_view owner, std::int64_t settled_offer) {
    PlaceTable *table = PlaceTable::find();
    if (table == nullptr)
        return settled_offer;
    Usec since = read_clock();
    std::int64_t offer = settled_offer;
    if (change_place(gate, owner, GetUserId(), [&](PlaceTable &locked, const Place &place) {
            since = place.since;
            offer = place.offer;
            if (offer == settled_offer)
                locked.remove(place, read_clock());
        }))
        wake_head_now(gate); // it may be yielding to that place, and we are about to wait for it
    pg_atomic_write_u64(&table->arrival_of(MyProc), since);
    return offer;
}

std::optional<Place> leading_place(const LOCKTAG &gate) {
    const std::optional<Place> first = first_live_place(gate);
    return first && !head_arrived_before(gate, first->since) ? first : std::nullopt;
}

std::optional<Place> place_of(const LOCKTAG &gate, std::string_view owner, Oid role) {
    return copy_place(gate, belongs_to(owner, role));
}

bool make_offer(const Place &place, std::int64_t token) {
    return change_place(place.gate, place.owner, place.role,
                        [token](PlaceTable &, Place &shared) { shared.offer = token; });
}

bool is_offered(const LeaseTuple &lease, std::string_view owner) {
    if (was_renewed(lease.row) || PlaceTable::find() == nullptr)
        return false;
    const std::optional<Place> place = place_of(gate_tag(lease.name), owner, GetUserId());
    return place && place->offer != 0 && place->offer == lease.row.token;
}

} // namespace lease
