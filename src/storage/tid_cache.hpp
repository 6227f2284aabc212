// Caches where this process last found the row of each lease. Without the cache, a search would
// read all dead versions of the row that an old snapshot keeps. Invariant: a cached TID may be
// stale, so the caller compares the name in the row.
#ifndef LEASE_STORAGE_TID_CACHE_HPP
#define LEASE_STORAGE_TID_CACHE_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

// Returns null if the cache does not have the lease.
const ItemPointerData *cached_tid(std::string_view name);

// Pins the page of a cached TID. Returns InvalidBuffer if the table no longer has this page.
// Avoids ReadRecentBuffer(), with which all tries of a lease would queue for one buffer header.
Buffer pin_cached_page(Relation heap, const ItemPointerData &tid);

void cache_tid(std::string_view name, const ItemPointerData &tid);

// Call this after DDL, which moves rows or creates another table of the same name.
void clear_tid_cache();

} // namespace lease

#endif
