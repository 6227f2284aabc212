// Runs SQL statements on the extension's tables, for changes that must fire triggers and check
// constraints.
// Invariant: a statement reaches only the table that the caller has opened, and sees committed rows
// at any isolation level.
#ifndef LEASE_STORAGE_STATEMENT_HPP
#define LEASE_STORAGE_STATEMENT_HPP

#include <cstdint>

#include "storage/columns.hpp"

namespace lease {

// A cached SPI plan, which callers keep in a static variable. It is reused while the SQL text and
// the table's definition stay the same.
struct Statement {
    SPIPlanPtr plan;
    char *text; // in TopMemoryContext
    Oid table;  // the only table that the text may name
    Oid parameter_types[column_count];
    std::uint64_t generation; // table_generation() when it was prepared
    int active_executions;    // triggers can re-enter the statement
};

struct Parameters {
    int count;
    const Oid *types;
    Datum *values;
    const char *nulls;      // 'n' or ' ' for each value, or a null pointer if no value is NULL
    bool force_custom_plan; // the best plan depends on the values and on the size of the table
};

// Runs the statement as the role that role_for_statement() chooses, normally the table's owner, and
// returns the number of rows processed. `writes` are the privileges that it needs besides SELECT.
// The caller holds RowExclusiveLock.
//
// The text must schema-qualify every name. Each query that names the table must use a parameter,
// itself or in a subquery, because the parameter hook is where we verify what the name resolved to.
//
// Errors: those of the statement and of role_for_statement(); 42P01 if the schema was renamed
// concurrently.
std::uint64_t run_statement(Statement &statement, Relation table, AclMode writes, const char *text,
                            const Parameters &parameters);

// The state that restore_user() restores. After an error, (sub)transaction abort does that.
struct SavedUser {
    Oid user;
    int sec_context;
    int guc_nest_level;
};

// Switches to `role` and to a safe search_path, for running the table's triggers, constraints and
// index expressions. `restrictions` are additional SECURITY_* flags.
SavedUser switch_user(Oid role, int restrictions);
void restore_user(const SavedUser &caller);

// Runs `work` as the bootstrap superuser, for internal steps that should need no privileges of the
// caller or the table's owner. `work` must not run user-defined code. After an error,
// (sub)transaction abort restores the user.
template <typename Work> void as_superuser(Work work) {
    Oid user = InvalidOid;
    int sec_context = 0;
    GetUserIdAndSecContext(&user, &sec_context);
    SetUserIdAndSecContext(BOOTSTRAP_SUPERUSERID, sec_context | SECURITY_LOCAL_USERID_CHANGE);
    work();
    SetUserIdAndSecContext(user, sec_context);
}

// Returns the quoted, schema-qualified name.
const char *qualified_name(Relation table);

} // namespace lease

#endif
