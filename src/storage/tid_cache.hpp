// Caches the TID at which this backend last saw each lease. An index scan visits every dead version
// of the row, and an old snapshot can retain thousands.
// Invariant: a cached TID is only a hint, so the caller must check the name in the tuple.
#ifndef LEASE_STORAGE_TID_CACHE_HPP
#define LEASE_STORAGE_TID_CACHE_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

// Returns null on a cache miss.
const ItemPointerData *cached_tid(std::string_view name);

// Returns InvalidBuffer if the page has been truncated away. Avoids ReadRecentBuffer(), with which
// all backends that poll a lease would contend for one buffer header lock.
Buffer pin_cached_page(Relation heap, const ItemPointerData &tid);

void cache_tid(std::string_view name, const ItemPointerData &tid);

// Call this after DDL, which may have rewritten or replaced the table.
void clear_tid_cache();

} // namespace lease

#endif
