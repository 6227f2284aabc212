#include "storage/change_kind.hpp"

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

bool fires_on_update(const Trigger &trigger) {
    return TRIGGER_FOR_UPDATE(trigger.tgtype) && trigger.tgenabled != TRIGGER_DISABLED;
}

} // namespace

bool changes_column(ChangeKind change_kind, int column) {
    switch (change_kind) {
    case ChangeKind::renewal:
        return is_changed_by_renewal(column);
    case ChangeKind::release:
        return is_changed_by_release(column);
    case ChangeKind::grant:
        return column != col_name;
    case ChangeKind::removal:
        break;
    }
    return true;
}

bool changes_key(Relation heap, ChangeKind change_kind) {
    Bitmapset *keys = RelationGetIndexAttrBitmap(heap, INDEX_ATTR_BITMAP_KEY);
    bool found = false;
    for (int key = -1; !found && (key = bms_next_member(keys, key)) >= 0;) {
        const int column = key + FirstLowInvalidHeapAttributeNumber - 1;
        found = column < column_count && changes_column(change_kind, column);
    }
    bms_free(keys);
    return found;
}

bool needs_sql_update(Relation heap) {
    const TupleConstr *constraints = RelationGetDescr(heap)->constr;
    if (constraints != nullptr && constraints->has_generated_stored)
        return true;
    const TriggerDesc *triggers = heap->trigdesc;
    bool is_referenced = false;
    for (int i = 0; triggers != nullptr && i < triggers->numtriggers; i++) {
        if (!fires_on_update(triggers->triggers[i]))
            continue;
        if (RI_FKey_trigger_type(triggers->triggers[i].tgfoid) != RI_TRIGGER_PK)
            return true;
        is_referenced = true;
    }
    // changes_key() must follow the loop. It takes locks, which can process a relcache invalidation
    // and free `triggers`.
    return is_referenced && changes_key(heap, ChangeKind::grant);
}

bool fires_on_insert(Relation heap) {
    const TriggerDesc *triggers = heap->trigdesc;
    return triggers != nullptr &&
           (triggers->trig_insert_before_row || triggers->trig_insert_after_row ||
            triggers->trig_insert_before_statement || triggers->trig_insert_after_statement);
}

} // namespace lease
