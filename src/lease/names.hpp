// The names of a call on several leases.
// Invariant: all calls that change several leases handle them in the order of their names. So two
// calls cannot deadlock.
#ifndef LEASE_LEASE_NAMES_HPP
#define LEASE_LEASE_NAMES_HPP

#include "core/tenure.hpp"

#include "server.hpp"

namespace lease {

struct Names {
    int count;
    std::string_view *names;
};

// Sorted names, each once.
struct SortedNames {
    Names names;
    int given;    // number of names that the caller has given
    int *indexes; // for each of them: its place in `names`
};

// The result uses the bytes of the given names.
SortedNames sort_names(const Names &given);

// Calls `callback` with the place of each name until it returns false. Frees the memory of each
// call, except the last one, whose memory lasts as long as the caller's.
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
