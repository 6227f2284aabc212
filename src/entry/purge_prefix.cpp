// The C helper that deletes leases for the SQL routine lease_purge_prefix().
// Invariant: the user needs EXECUTE on lease_purge_batches(), so one grant covers both procedures.

#include "entry/arguments.hpp"
#include "entry/open_for_writing.hpp"
#include "lease/purge.hpp"
#include "session/caller.hpp"

extern "C" {
#pragma GCC visibility push(default)
PG_FUNCTION_INFO_V1(dist_lock_purge_leases);
#pragma GCC visibility pop
}

using namespace lease;

Datum dist_lock_purge_leases(PG_FUNCTION_ARGS) {
    const Names names = names_argument(fcinfo, 0);
    const Usec idle = wait_argument(fcinfo, 1, "idle");
    require_execute_on_purge(fcinfo->flinfo->fn_oid);

    Table table = open_for_writing(fcinfo, "lease_purge_prefix()");
    const std::int64_t deleted = purge_named(table, idle, names);
    close_table(table);
    PG_RETURN_INT64(deleted);
}
