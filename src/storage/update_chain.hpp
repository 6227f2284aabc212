// Finds the visible version of a row among its versions on one page.
#ifndef LEASE_STORAGE_UPDATE_CHAIN_HPP
#define LEASE_STORAGE_UPDATE_CHAIN_HPP

#include "server.hpp"

namespace lease {

// Follows the versions of a row on its page, from `tid` to the version that the snapshot sees. Sets
// `tuple` to that version. The buffer must be pinned and locked in shared mode. Unlike the server's
// heap_hot_search_buffer(), the search may start in the middle of a HOT chain, and leaves no
// predicate lock.
bool visible_version(Relation heap, Buffer buffer, const ItemPointerData &tid, Snapshot snapshot,
                     HeapTuple tuple);

} // namespace lease

#endif
