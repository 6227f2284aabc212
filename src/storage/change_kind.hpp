// The kinds of changes of a row: which columns they change, and what the table requires for them.
#ifndef LEASE_STORAGE_CHANGE_KIND_HPP
#define LEASE_STORAGE_CHANGE_KIND_HPP

#include <cstdint>

#include "storage/columns.hpp"

namespace lease {

enum class ChangeKind : std::uint8_t {
    grant,   // begins a tenure
    renewal, // extends a tenure, attaches or detaches it
    release, // ends a tenure or a cooling time
    removal, // deletes the row
};

// Returns true if the step may change the column.
bool changes_column(ChangeKind change_kind, int column);

// Returns true if the step changes columns that a foreign key may refer to. The change then
// conflicts with transactions that insert references to the row.
bool changes_key(Relation heap, ChangeKind change_kind);

// Returns true if rows must be changed by UPDATE statements. This is so if the table has triggers
// (of an administrator, of replication or of pg_repack) or stored generated columns. Foreign keys
// that refer to the name do not count, because no step changes the name.
bool needs_sql_update(Relation heap);

// Returns true if triggers fire when a row is inserted. They may write something that must be
// durable.
bool fires_on_insert(Relation heap);

} // namespace lease

#endif
