// Runs a callback in an internal subtransaction.
#ifndef LEASE_LOCKS_SUBTRANSACTION_HPP
#define LEASE_LOCKS_SUBTRANSACTION_HPP

#include "server.hpp"

namespace lease {

// Commits the subtransaction, keeping its locks, if `work` returns true. Rolls it back if `work`
// returns false or raises an error, which is rethrown unless `is_expected` accepts it. Returns true
// after a commit. `work` must close everything that it opens.
template <typename Work, typename IsExpected>
bool in_subtransaction(Work work, IsExpected is_expected) {
    const MemoryContext context = CurrentMemoryContext;
    const ResourceOwner owner = CurrentResourceOwner;
    volatile bool kept = false;

    BeginInternalSubTransaction(nullptr);
    MemoryContextSwitchTo(context);
    PG_TRY();
    {
        kept = work();
        if (kept)
            ReleaseCurrentSubTransaction();
        else
            RollbackAndReleaseCurrentSubTransaction();
        MemoryContextSwitchTo(context);
        CurrentResourceOwner = owner;
    }
    PG_CATCH();
    {
        MemoryContextSwitchTo(context);
        ErrorData *error = CopyErrorData();
        FlushErrorState();
        RollbackAndReleaseCurrentSubTransaction();
        MemoryContextSwitchTo(context);
        CurrentResourceOwner = owner;
        if (!is_expected(*error))
            ReThrowError(error);
        FreeErrorData(error);
        kept = false;
    }
    PG_END_TRY();
    return kept;
}

template <typename Work> bool in_subtransaction(Work work) {
    return in_subtransaction(work, [](const ErrorData &) { return false; });
}

} // namespace lease

#endif
