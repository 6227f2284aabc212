// The trigger function lease_fenced(), which rejects writes to a user's table unless the
// transaction has called lease_fence().

#include "lease/fence.hpp"

extern "C" {
#include "catalog/pg_inherits.h"

#pragma GCC visibility push(default)
PG_FUNCTION_INFO_V1(lease_fenced);
#pragma GCC visibility pop
}

namespace lease {

namespace {

const TriggerData *trigger_data(FunctionCallInfo fcinfo) {
    if (!CALLED_AS_TRIGGER(fcinfo))
        ereport(ERROR, (errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
                        errmsg("lease_fenced() must be called as a trigger")));
    const auto *data = (const TriggerData *)fcinfo->context;
    if (data->tg_trigger->tgnargs != 1)
        ereport(ERROR, (errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
                        errmsg("trigger \"%s\" must name one lease", data->tg_trigger->tgname),
                        errhint("Use EXECUTE FUNCTION lease_fenced('lease_name').")));
    // An INSTEAD OF trigger replaces the write, so the statement would succeed without writing.
    if (TRIGGER_FIRED_INSTEAD(data->tg_event))
        ereport(ERROR, (errcode(ERRCODE_E_R_I_E_TRIGGER_PROTOCOL_VIOLATED),
                        errmsg("trigger \"%s\" must not be an INSTEAD OF trigger",
                               data->tg_trigger->tgname),
                        errhint("Create the trigger on the tables of the view.")));
    return data;
}

void warn_if_children_are_unguarded(const TriggerData *data) {
    const Relation table = data->tg_relation;
    // relhassubclass can stay set after the last child was dropped.
    if (!TRIGGER_FIRED_FOR_STATEMENT(data->tg_event) || !table->rd_rel->relhassubclass ||
        find_inheritance_children(RelationGetRelid(table), NoLock) == NIL)
        return;
    ereport(WARNING,
            (errmsg("trigger \"%s\" does not guard direct writes to the partitions or children "
                    "of \"%s\"",
                    data->tg_trigger->tgname, RelationGetRelationName(table)),
             table->rd_rel->relkind == RELKIND_PARTITIONED_TABLE
                 ? errhint("Create the trigger FOR EACH ROW, so that partitions inherit it.")
                 : errhint("Create a trigger on each child table.")));
}

void require_fence(const TriggerData *data) {
    const char *name = data->tg_trigger->tgargs[0];
    if (!has_passed_fence(name))
        ereport(
            ERROR,
            (errcode(sqlstate_lease),
             errmsg("cannot write to table \"%s\" without a fence of lease \"%s\"",
                    RelationGetRelationName(data->tg_relation), name),
             errhint("Call lease_fence() with the current token first, in the same transaction.")));
}

// Returns the trigger result that lets the write proceed unmodified.
HeapTuple unchanged_row(const TriggerData *data) {
    if (TRIGGER_FIRED_FOR_STATEMENT(data->tg_event) || TRIGGER_FIRED_AFTER(data->tg_event))
        return nullptr;
    return TRIGGER_FIRED_BY_UPDATE(data->tg_event) ? data->tg_newtuple : data->tg_trigtuple;
}

} // namespace

} // namespace lease

Datum lease_fenced(PG_FUNCTION_ARGS) {
    const TriggerData *data = lease::trigger_data(fcinfo);
    lease::warn_if_children_are_unguarded(data);
    lease::require_fence(data);
    PG_RETURN_POINTER(lease::unchanged_row(data));
}
