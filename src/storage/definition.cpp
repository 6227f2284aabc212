#include "storage/definition.hpp"

#include "storage/columns.hpp"

extern "C" {
#include "catalog/pg_namespace_d.h"
}

namespace lease {

namespace {

// Returns the version of the extension in this database, or null if there is no such extension.
char *installed_version(Oid extension) {
    ScanKeyData key;
    ScanKeyInit(&key, Anum_pg_extension_oid, BTEqualStrategyNumber, F_OIDEQ,
                ObjectIdGetDatum(extension));
    const Relation extensions = table_open(ExtensionRelationId, AccessShareLock);
    const SysScanDesc scan =
        systable_beginscan(extensions, ExtensionOidIndexId, true, nullptr, 1, &key);
    HeapTuple tuple = systable_getnext(scan);
    char *version = nullptr;
    bool is_null = true;
    if (HeapTupleIsValid(tuple)) {
        const Datum value = heap_getattr(tuple, Anum_pg_extension_extversion,
                                         RelationGetDescr(extensions), &is_null);
        version = TextDatumGetCString(value);
    }
    systable_endscan(scan);
    table_close(extensions, AccessShareLock);
    return version;
}

// Matches a valid, non-unique B-tree index on (session_pid) WHERE session_pid IS NOT NULL.
bool is_session_index(Relation heap, Relation index) {
    const FormData_pg_index *form = index->rd_index;
    const List *predicate = RelationGetIndexPredicate(index);
    if (form->indrelid != RelationGetRelid(heap) || !form->indisvalid || !form->indisready ||
        form->indisunique || form->indnatts != 1 || index->rd_rel->relam != BTREE_AM_OID ||
        form->indkey.values[0] != col_session_pid + 1 || list_length(predicate) != 1 ||
        !IsA(linitial(predicate), NullTest))
        return false;
    const NullTest *test = linitial_node(NullTest, predicate);
    return test->nulltesttype == IS_NOT_NULL && IsA(test->arg, Var) &&
           castNode(Var, test->arg)->varattno == col_session_pid + 1;
}

// Returns true if the catalog exists, and has a row whose first column satisfies the comparison.
bool citus_catalog_has_row(const char *catalog, RegProcedure comparison, Datum value) {
    const Oid id = get_relname_relid(catalog, PG_CATALOG_NAMESPACE);
    if (!OidIsValid(id))
        return false;
    ScanKeyData key;
    ScanKeyInit(&key, 1, InvalidStrategy, comparison, value);
    const Relation rows = table_open(id, AccessShareLock);
    const SysScanDesc scan = systable_beginscan(rows, InvalidOid, false, SnapshotSelf, 1, &key);
    const bool found = HeapTupleIsValid(systable_getnext(scan));
    systable_endscan(scan);
    table_close(rows, AccessShareLock);
    return found;
}

} // namespace

void report_bad_definition(const char *detail, const char *hint) {
    ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                    errmsg("table \"dist_lock\" has an unexpected definition"),
                    errdetail_internal("%s", detail), errhint("%s", hint)));
}

void check_version(Oid function) {
    const char *installed = installed_version(getExtensionOfObject(ProcedureRelationId, function));
    if (installed != nullptr &&
        strncmp(installed, LEASE_VERSION, strcspn(LEASE_VERSION, ".") + 1) != 0)
        ereport(ERROR,
                (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                 errmsg("extension \"lease\" is version %s in this database, but its library is "
                        "version %s",
                        installed, LEASE_VERSION),
                 errhint("If the library is newer, run ALTER EXTENSION lease UPDATE. If the "
                         "library is older, install the newer one and start a new session. If the "
                         "server preloads the library, restart the server.")));
}

void check_columns(Relation heap) {
    const FormData_pg_class *form = heap->rd_rel;
    if (form->relkind != RELKIND_RELATION || form->relam != HEAP_TABLE_AM_OID)
        report_bad_definition("The table is not a heap table.");
    if (form->relpersistence != RELPERSISTENCE_PERMANENT)
        report_bad_definition("The table is unlogged, so a crash would remove current leases.");

    const TupleDesc desc = RelationGetDescr(heap);
    for (int i = 0; i < column_count; i++) {
        const ColumnDefinition &expected = column_definitions[i];
        const FormData_pg_attribute *column = i < desc->natts ? TupleDescAttr(desc, i) : nullptr;
        if (column == nullptr || column->attisdropped || column->atttypid != expected.type ||
            strcmp(NameStr(column->attname), expected.name) != 0)
            report_bad_definition(psprintf(
                "Column \"%s\" was renamed or dropped, or has another type.", expected.name));
    }
}

void check_citus(Relation heap) {
    if (citus_catalog_has_row(citus_group_catalog, F_INT4NE, Int32GetDatum(0)))
        ereport(ERROR, (errcode(ERRCODE_OBJECT_NOT_IN_PREREQUISITE_STATE),
                        errmsg("cannot use leases on a Citus worker"),
                        errhint("Connect to the coordinator, and call the function in a statement "
                                "without distributed tables.")));
    if (citus_catalog_has_row("pg_dist_partition", F_OIDEQ,
                              ObjectIdGetDatum(RelationGetRelid(heap))))
        report_bad_definition("Citus manages the table.",
                              "Drop the extension and create it again.");
}

void check_sequence(Oid sequence) {
    HeapTuple tuple = SearchSysCache1(SEQRELID, ObjectIdGetDatum(sequence));
    if (!HeapTupleIsValid(tuple))
        report_bad_definition("Relation \"dist_lock_token\" is not a sequence.");
    const auto *form = (const FormData_pg_sequence *)GETSTRUCT(tuple);
    const bool is_monotonic = form->seqincrement == 1 && form->seqcache == 1 && !form->seqcycle;
    ReleaseSysCache(tuple);
    if (!is_monotonic)
        report_bad_definition(
            "The INCREMENT, CACHE or CYCLE option of sequence \"dist_lock_token\" was changed.");
    if (get_rel_persistence(sequence) != RELPERSISTENCE_PERMANENT)
        report_bad_definition(
            "Sequence \"dist_lock_token\" is unlogged, so a crash would reset it.");
}

void check_recovery_sequences(Oid grace, Oid recovery) {
    if (OidIsValid(grace) != OidIsValid(recovery))
        report_bad_definition("One of the sequences \"dist_lock_grace\" and \"dist_lock_recovery\" "
                              "does not exist.");
    if (!OidIsValid(grace))
        return;
    if (get_rel_persistence(grace) != RELPERSISTENCE_PERMANENT)
        report_bad_definition(
            "Sequence \"dist_lock_grace\" is unlogged, so a crash would reset it.");
    if (get_rel_persistence(recovery) != RELPERSISTENCE_UNLOGGED)
        report_bad_definition(
            "Sequence \"dist_lock_recovery\" is logged, so a recovery would not reset it.");
}

Oid find_session_index(Relation heap) {
    Oid found = InvalidOid;
    List *indexes = RelationGetIndexList(heap);
    ListCell *cell = nullptr;
    foreach (cell, indexes) {
        const Relation index = index_open(lfirst_oid(cell), AccessShareLock);
        if (is_session_index(heap, index))
            found = RelationGetRelid(index);
        index_close(index, AccessShareLock);
    }
    list_free(indexes);
    return found;
}

} // namespace lease
