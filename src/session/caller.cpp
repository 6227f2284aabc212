#include <initializer_list>

#include "session/caller.hpp"

extern "C" {
#include "tcop/pquery.h"
}

namespace lease {

namespace {

uint32 hash_of(Oid function) {
    return GetSysCacheHashValue1(PROCOID, ObjectIdGetDatum(function));
}

// Looks up a function in the same schema as `called`.
Oid sibling_function(Oid called, const char *name, std::initializer_list<Oid> arguments) {
    return GetSysCacheOid3(
        PROCNAMEARGSNSP, Anum_pg_proc_oid, CStringGetDatum(name),
        PointerGetDatum(buildoidvector(arguments.begin(), (int)arguments.size())),
        ObjectIdGetDatum(get_func_namespace(called)));
}

// Returns true if the plan uses any function besides built-in ones, lease_fence() and
// lease_token(). The planner records each user-defined function in invalItems, by syscache hash.
bool calls_other_functions(const PlannedStmt *statement, Oid fence) {
    const uint32 own[] = {hash_of(fence),
                          hash_of(sibling_function(fence, "lease_token", {TEXTOID, TEXTOID}))};
    const ListCell *cell = nullptr;
    foreach (cell, statement->invalItems) {
        const auto *item = (const PlanInvalItem *)lfirst(cell);
        if (item->cacheId == PROCOID && item->hashValue != own[0] && item->hashValue != own[1])
            return true;
    }
    return false;
}

void require_execute(Oid called, const char *name, std::initializer_list<Oid> arguments) {
    const Oid function = sibling_function(called, name, arguments);
    if (!DatumGetBool(DirectFunctionCall2(has_function_privilege_id, ObjectIdGetDatum(function),
                                          CStringGetTextDatum("EXECUTE"))))
        aclcheck_error(ACLCHECK_NO_PRIV,
                       get_func_prokind(function) == PROKIND_PROCEDURE ? OBJECT_PROCEDURE
                                                                       : OBJECT_FUNCTION,
                       name);
}

} // namespace

bool is_autocommit_statement() {
    // SPI is connected if a function is running the statement. Unregistering a relation that does
    // not exist tests for that without side effects.
    return !IsTransactionBlock() && !(MyXactFlags & XACT_FLAGS_PIPELINING) &&
           SPI_unregister_relation("") == SPI_ERROR_UNCONNECTED;
}

bool is_autocommit_read_only_query(Oid fence) {
    const Portal portal = ActivePortal;
    // tupDesc is still null if we are called for partition pruning during executor startup.
    if (!is_autocommit_statement() || portal == nullptr || portal->strategy != PORTAL_ONE_SELECT ||
        portal->tupDesc == nullptr)
        return false;
    // invalItems omits built-in functions, so a second column could write unnoticed.
    return portal->tupDesc->natts == 1 &&
           !calls_other_functions((const PlannedStmt *)linitial(portal->stmts), fence);
}

void require_execute_on_try(Oid called) {
    require_execute(called, "lease_try", {TEXTOID, TEXTOID, INTERVALOID});
}

void require_execute_on_acquire(Oid called) {
    require_execute(called, "lease_acquire", {TEXTOID, TEXTOID, INTERVALOID, INTERVALOID, INT8OID});
}

void require_execute_on_acquire_all(Oid called) {
    require_execute(called, "lease_acquire_all",
                    {TEXTARRAYOID, TEXTOID, INTERVALOID, INTERVALOID, INT8ARRAYOID});
}

void require_execute_on_activity(Oid called) {
    require_execute(called, "lease_activity", {});
}

void require_execute_on_renew(Oid called) {
    require_execute(called, "lease_renew", {TEXTOID, TEXTOID, INTERVALOID, INT8OID});
}

void require_execute_on_release(Oid called) {
    // lease_release() shares its C function with lease_release_nowait(). The executor has already
    // checked the former, so remember its OID to skip the lookup.
    static Oid release_oid = InvalidOid;
    if (called == release_oid)
        return;
    const std::initializer_list<Oid> arguments = {TEXTOID, TEXTOID, INTERVALOID, INT8OID};
    release_oid = sibling_function(called, "lease_release", arguments);
    if (OidIsValid(release_oid) && called != release_oid)
        require_execute(called, "lease_release", arguments);
}

void require_execute_on_purge(Oid called) {
    require_execute(called, "lease_purge_batches", {INTERVALOID, INT8OID});
}

} // namespace lease
