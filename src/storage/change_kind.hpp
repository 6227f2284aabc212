// The kinds of change to a row of dist_lock. The columns that a change affects determine its tuple
// lock mode, and the SET list if it needs an UPDATE statement.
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

bool changes_column(ChangeKind change_kind, int column);

// Returns true if the change affects a column that a foreign key could reference, and so conflicts
// with FOR KEY SHARE locks.
bool changes_key(Relation heap, ChangeKind change_kind);

// Returns true if heap_update() is not enough, because the table has stored generated columns or
// UPDATE triggers (from an administrator, replication or pg_repack). The triggers of foreign keys
// that reference the name do not count, because we never change it.
bool needs_sql_update(Relation heap);

// Returns true if the table has INSERT triggers, which may write data that must be durable.
bool fires_on_insert(Relation heap);

} // namespace lease

#endif
