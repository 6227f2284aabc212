// Follows a tuple's update chain within one heap page.
#ifndef LEASE_STORAGE_UPDATE_CHAIN_HPP
#define LEASE_STORAGE_UPDATE_CHAIN_HPP

#include "server.hpp"

namespace lease {

// Follows t_ctid from `tid`, and sets `tuple` to the version that the snapshot sees. Returns false
// if this page has none. The buffer must be pinned and share-locked. Unlike
// heap_hot_search_buffer(), this can start in the middle of a HOT chain, and takes no predicate
// lock.
bool visible_version(Relation heap, Buffer buffer, const ItemPointerData &tid, Snapshot snapshot,
                     HeapTuple tuple);

} // namespace lease

#endif
