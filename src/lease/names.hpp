// Lists of lease names, for calls that work on several leases.
// Invariant: calls that can wait while they change several leases process them in name order, so
// two such calls cannot deadlock.
#ifndef LEASE_LEASE_NAMES_HPP
#define LEASE_LEASE_NAMES_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

struct Names {
    int count;
    std::string_view *names;
};

// Sorted names without duplicates, and a mapping from the caller's order.
struct SortedNames {
    Names names;
    int given;    // length of the original list
    int *indexes; // for each original name, its index in `names`
};

// The result points to the original strings.
SortedNames sort_names(const Names &given);

// Calls `callback` with each index until it returns false, resetting a temporary memory context
// between calls. What the last call allocates lives as long as the caller's context.
template <typename Callback> void for_each_name(const Names &names, Callback callback) {
    const MemoryContext caller = CurrentMemoryContext;
    const MemoryContext per_name =
        AllocSetContextCreate(caller, "one of several leases", ALLOCSET_DEFAULT_SIZES);
    bool keep_going = true;
    for (int index = 0; index < names.count && keep_going; index++) {
        MemoryContextReset(per_name);
        MemoryContextSwitchTo(per_name);
        keep_going = callback(index);
        MemoryContextSwitchTo(caller);
    }
}

} // namespace lease

#endif
