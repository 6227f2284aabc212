// Opens the table for a function that may write.
#ifndef LEASE_ENTRY_OPEN_FOR_WRITING_HPP
#define LEASE_ENTRY_OPEN_FOR_WRITING_HPP

#include "storage/table.hpp"

namespace lease {

// Raises an error in a read-only transaction and in a parallel query, even if this call would not
// write. `lock` is AccessShareLock for a try, which mostly only reads.
inline Table open_for_writing(FunctionCallInfo fcinfo, const char *function,
                              LOCKMODE lock = RowExclusiveLock) {
    PreventCommandIfReadOnly(function);
    PreventCommandIfParallelMode(function);
    return open_table(fcinfo->flinfo->fn_oid, lock);
}

} // namespace lease

#endif
