// The common start of SQL functions that may write.
#ifndef LEASE_ENTRY_OPEN_FOR_WRITING_HPP
#define LEASE_ENTRY_OPEN_FOR_WRITING_HPP

#include "storage/table.hpp"

namespace lease {

// Rejects read-only transactions and parallel mode, even if this call would end up not writing.
// Callers such as lease_try(), which mostly only read, pass AccessShareLock.
inline Table open_for_writing(FunctionCallInfo fcinfo, const char *function,
                              LOCKMODE lock = RowExclusiveLock) {
    PreventCommandIfReadOnly(function);
    PreventCommandIfParallelMode(function);
    return open_table(fcinfo->flinfo->fn_oid, lock);
}

} // namespace lease

#endif
