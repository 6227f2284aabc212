// Opens and closes dist_lock for one call.
// Invariant: the table belongs to the same extension as the called function, and has the columns of
// columns.hpp. A call that changes nothing keeps no lock on the table.
#ifndef LEASE_STORAGE_TABLE_HPP
#define LEASE_STORAGE_TABLE_HPP

#include <cstdint>

#include "storage/columns.hpp"

namespace lease {

struct Table {
    Relation heap;
    LOCKMODE lock;
    Relation primary_index; // null until primary_key() opens it
    Oid token_sequence;
    Oid session_index; // of the attached leases; invalid if it was dropped
    // The sequences dist_lock_grace and dist_lock_recovery. Both are invalid in version 1.0.
    Oid grace_sequence;
    Oid recovery_sequence;
    Oid notes;            // the table dist_lock_note. Invalid in version 1.0
    MemoryContext memory; // the memory context in which the table was opened
    Datum *values;        // one row, after allocate_values()
    bool *nulls;
    const HeapTupleHeaderData *values_source; // the tuple whose row this is, or null
    bool has_changes;                         // then the locks last until the transaction ends
};

// Registers callbacks that notice DDL. Called once, when the library is loaded.
void register_table_callbacks();

// Returns a number that increases when this session notices a change of the table's definition.
std::uint64_t table_generation();

// Returns the table in the schema of the function, or InvalidOid if the table or the function does
// not exist.
Oid find_table(Oid function);

// Opens the table in the schema of the called function. `lock` is AccessShareLock if the call
// probably only reads, and RowExclusiveLock if it probably changes a row. Errors: 42P01 if the
// table does not exist; 55000 if its definition was changed, or if the extension and the library
// have different major versions.
Table open_table(Oid function, LOCKMODE lock);

// Raises the lock of the open table to RowExclusiveLock, and waits for it if necessary.
void lock_table_for_write(Table &table);

// Allocates `values` and `nulls`. A failed try does not need them.
void allocate_values(Table &table);

// Closes the table, and releases its locks if the call has changed nothing.
void close_table(Table &table);

// Opens the index of the attached leases with AccessShareLock. The caller closes it. Errors: 55000
// if the index was dropped.
Relation open_session_index(const Table &table);

// Returns the index of the primary key. The first call opens it with AccessShareLock. Errors: 55000
// if the primary key is not the name alone.
Relation primary_key(Table &table);

// Closes the index of the primary key, if it is open. Call this before waiting for a stronger lock
// on the table. REINDEX locks the table first and then waits for sessions that have the index open.
void close_primary_key(Table &table);

} // namespace lease

#endif
