#include "lease/note.hpp"

#include "storage/definition.hpp"
#include "storage/statement.hpp"

namespace lease {

namespace {

void write_note(const Table &table, std::string_view name, std::int64_t token,
                std::optional<std::string_view> note) {
    static Statement statement;
    const Relation notes = table_open(table.notes, RowExclusiveLock);
    const char *text = psprintf("INSERT INTO %s (name, token, note) VALUES ($1, $2, $3) "
                                "ON CONFLICT (name, token) DO UPDATE SET note = EXCLUDED.note",
                                qualified_name(notes));
    const Oid types[] = {TEXTOID, INT8OID, TEXTOID};
    Datum values[] = {text_datum(name), Int64GetDatum(token), note ? text_datum(*note) : (Datum)0};
    const char nulls[] = {' ', ' ', note ? ' ' : 'n'};
    run_statement(statement, notes, ACL_INSERT | ACL_UPDATE, text,
                  {3, types, values, nulls, false});
    table_close(notes, NoLock);
}

} // namespace

bool set_note(Table &table, std::string_view name, const Claim &claim,
              std::optional<std::string_view> note) {
    if (!OidIsValid(table.notes))
        report_bad_definition("Table \"dist_lock_note\" does not exist.");
    LeaseTuple lease = find_tuple(table, name);
    const bool held = claim_status(lease, claim, read_clock()) == ClaimStatus::holder;
    unpin_tuple(lease);
    if (!held)
        return false;
    Datum names[] = {text_datum(name)};
    delete_notes(table, construct_array(names, 1, TEXTOID, -1, false, TYPALIGN_INT),
                 lease.row.token);
    write_note(table, name, lease.row.token, note);
    return true;
}

void delete_notes(const Table &table, ArrayType *names, std::int64_t token) {
    static Statement statement;
    if (!OidIsValid(table.notes)) // the schema of version 1.0 has no notes
        return;
    const Relation notes = table_open(table.notes, RowExclusiveLock);
    const char *name = qualified_name(notes);
    const char *text =
        psprintf("DELETE FROM ONLY %s WHERE ctid OPERATOR(pg_catalog.=) ANY (ARRAY("
                 "SELECT ctid FROM ONLY %s WHERE name OPERATOR(pg_catalog.=) ANY ($1) "
                 "AND token OPERATOR(pg_catalog.<) $2 FOR UPDATE SKIP LOCKED))",
                 name, name);
    const Oid types[] = {TEXTARRAYOID, INT8OID};
    Datum values[] = {PointerGetDatum(names), Int64GetDatum(token)};
    run_statement(statement, notes, ACL_DELETE | ACL_UPDATE, text,
                  {2, types, values, nullptr, true});
    table_close(notes, NoLock);
}

} // namespace lease
