// Writes rows of dist_lock.
// Invariant: a row is written only over the version that was read.
#ifndef LEASE_STORAGE_ROW_WRITE_HPP
#define LEASE_STORAGE_ROW_WRITE_HPP

#include "storage/lease_tuple.hpp"

namespace lease {

// Changes a row that prepare_change() has found ready, and releases the tuple. Returns false if
// another transaction has changed the row first. Errors: those of an administrator's triggers,
// constraints and indexes; 27000 if a trigger or rule changes or suppresses the new row.
bool change_row(LeaseTuple &lease, const Row &next);

// The row of a lease that has none.
struct NewRow {
    std::string_view name;
    Row row;
    bool is_inserted = false;
};

// Inserts the rows with one statement, because PostgreSQL parses the table's CHECK constraints for
// each statement. Leaves `is_inserted` false if another session was faster, or if a trigger
// suppressed the row. Call lock_table_for_write() first. Errors: those of run_statement(); 27000 if
// a trigger or rule changes a new row.
void insert_rows(Table &table, NewRow *rows, int count);

} // namespace lease

#endif
