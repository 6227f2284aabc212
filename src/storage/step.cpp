#include "storage/step.hpp"

namespace lease {

namespace {

bool is_changed_by_renewal(int column) {
    switch (column) {
    case col_expiry:
    case col_granted_to: // if the role was renamed
    case col_renewed_at:
    case col_ttl:
    case col_session_pid:
    case col_session_start:
    case col_min_margin:
        return true;
    default:
        return false;
    }
}

bool is_changed_by_release(int column) {
    switch (column) {
    case col_owner:
    case col_expiry:
    case col_session_pid:
    case col_session_start:
    case col_last_owner:
    case col_last_end:
        return true;
    default:
        return false;
    }
}

bool fires_on_update(Relation heap, const Trigger &trigger) {
    return TRIGGER_FOR_UPDATE(trigger.tgtype) && trigger.tgenabled != TRIGGER_DISABLED &&
           (RI_FKey_trigger_type(trigger.tgfoid) != RI_TRIGGER_PK ||
            changes_key(heap, Step::grant));
}

} // namespace

bool changes(Step step, int column) {
    switch (step) {
    case Step::renewal:
        return is_changed_by_renewal(column);
    case Step::release:
        return is_changed_by_release(column);
    case Step::grant:
        return column != col_name;
    case Step::removal:
        break;
    }
    return true;
}

bool changes_key(Relation heap, Step step) {
    Bitmapset *keys = RelationGetIndexAttrBitmap(heap, INDEX_ATTR_BITMAP_KEY);
    bool found = false;
    for (int column = 0; column < column_count && !found; column++)
        found = changes(step, column) &&
                bms_is_member(column + 1 - FirstLowInvalidHeapAttributeNumber, keys);
    bms_free(keys);
    return found;
}

bool needs_statement(Relation heap) {
    const TupleConstr *constraints = RelationGetDescr(heap)->constr;
    if (constraints != nullptr && constraints->has_generated_stored)
        return true;
    const TriggerDesc *triggers = heap->trigdesc;
    for (int i = 0; triggers != nullptr && i < triggers->numtriggers; i++)
        if (fires_on_update(heap, triggers->triggers[i]))
            return true;
    return false;
}

bool fires_on_insert(Relation heap) {
    const TriggerDesc *triggers = heap->trigdesc;
    return triggers != nullptr &&
           (triggers->trig_insert_before_row || triggers->trig_insert_after_row ||
            triggers->trig_insert_before_statement || triggers->trig_insert_after_statement);
}

} // namespace lease
