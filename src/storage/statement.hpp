// Runs SQL statements on the extension's tables, for changes that must fire triggers and check
// constraints.
// Invariant: a statement reaches only the table that the caller has opened, and sees committed rows
// at any isolation level.
#ifndef LEASE_STORAGE_STATEMENT_HPP
#define LEASE_STORAGE_STATEMENT_HPP

#include <cstdint>

#include "storage/columns.hpp"

namespace lease {

// A prepared statement. It is used again while its text and the definition of the table stay the
// same, so make this object static.
struct Statement {
    SPIPlanPtr plan;
    char *text; // in TopMemoryContext
    Oid table;  // the only table that the text may name
    Oid parameter_types[column_count];
    std::uint64_t generation; // table_generation() when it was prepared
    int active_executions;    // number of nested runs
};

struct Parameters {
    int count;
    const Oid *types;
    Datum *values;
    const char *nulls;      // 'n' or ' ' for each value, or a null pointer if no value is NULL
    bool force_custom_plan; // the best plan depends on the values and on the size of the table
};

// Runs the statement as the table's owner, unless role_for_statement() chooses the caller, and
// returns the number of changed rows. `writes` are the privileges that it needs besides SELECT. The
// text must qualify each name with its schema, and each (sub)query that names the table must use a
// parameter, which is where the name is verified. The caller holds RowExclusiveLock. Errors: those
// of the statement and of role_for_statement(); 42P01 if the schema was renamed concurrently.
std::uint64_t run_statement(Statement &statement, Relation table, AclMode writes, const char *text,
                            const Parameters &parameters);

// What restore_user() restores. After an error, the server restores it.
struct SavedUser {
    Oid user;
    int sec_context;
    int guc_nest_level; // nesting level
};

// Prepares for running the table's triggers, checks and index expressions as `role`, with a
// search_path that callers cannot change. Adds `restrictions` to the security context.
SavedUser switch_user(Oid role, int restrictions);
void restore_user(const SavedUser &caller);

// Calls `work` as a superuser, for tasks that neither the caller nor the owner needs privileges
// for. `work` must not run functions of users. After an error, the server switches back.
template <typename Work> void as_superuser(Work work) {
    Oid user = InvalidOid;
    int sec_context = 0;
    GetUserIdAndSecContext(&user, &sec_context);
    SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context | SECURITY_LOCAL_USERID_CHANGE);
    work();
    SetUserIdAndSecContext(user, sec_context);
}

// Returns the name of the table with its schema, quoted for a statement.
const char *qualified_name(Relation table);

} // namespace lease

#endif
