// Finds triggers and privileges through which one role can run code as another.
// Invariant: each remedy drops unknown triggers before it revokes anything, because the REVOKE
// alone would make the extension trust them again.

#include "leasectl/doctor/examination.hpp"

namespace leasectl {

namespace {

// Our tables and views in the schema $1, their triggers, and the grants with which a role that
// lacks their owner's privileges can add more. REFERENCES can also be granted on a column.
const std::string objects = R"(
    WITH relation AS (
        SELECT oid AS id, oid::regclass::text AS name, relname, relowner, relacl FROM pg_class
        WHERE relnamespace = to_regnamespace('lease_internal')
           OR relnamespace = $1::text::regnamespace
              AND relname IN ('dist_lock', 'dist_lock_note', 'dist_lock_run', 'dist_lock_guard',
                              'dist_lock_held_run', 'dist_lock_new_run', 'dist_lock_own_run',
                              'leases', 'lease_recovery', 'lease_runs', 'lease_waiters')
    ), trigger AS (
        SELECT * FROM relation JOIN pg_trigger ON tgrelid = id WHERE NOT tgisinternal
    ), risky_grant AS (
        SELECT id, name, privilege_type,
               CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role
        FROM relation,
             LATERAL (SELECT relacl UNION ALL
                      SELECT attacl FROM pg_attribute WHERE attrelid = id AND NOT attisdropped) AS a (acl),
             aclexplode(acl)
        WHERE privilege_type IN ('TRIGGER', 'REFERENCES')
          AND (grantee = 0 OR NOT pg_has_role(grantee, relowner, 'USAGE'))
    ))";

const std::string foreign_functions_query = objects + R"(
    SELECT format('trigger %1$I on %2$s calls a function of role %3$s, which can run code as other roles '
                  'that way; if you trust the function, change its owner to %4$s, and otherwise: '
                  'DROP TRIGGER %1$I ON %2$s', tgname, name, proowner::regrole, relowner::regrole)
    FROM trigger JOIN pg_proc ON pg_proc.oid = tgfoid
    WHERE NOT pg_has_role(proowner, relowner, 'USAGE') ORDER BY 1)";

// This is the rule of src/storage/trigger_role.cpp.
const std::string untrusted_triggers_query = objects + R"(
    SELECT format('trigger %1$I on %2$s can make lease calls fail, because %3$s may have created it; '
                  'first drop unknown triggers and foreign keys, protect any audit table as SECURITY.md says, and then: '
                  'REVOKE TRIGGER ON %2$s FROM %3$s CASCADE', tgname, name, string_agg(DISTINCT role, ', '))
    FROM trigger JOIN risky_grant USING (id, name)
    WHERE relname IN ('dist_lock', 'dist_lock_note') AND tgenabled = 'O' AND privilege_type = 'TRIGGER'
    GROUP BY tgname, name ORDER BY 1)";

const std::string grants_query = objects + R"(
    SELECT format('TRIGGER or REFERENCES on the lease tables lets %1$s run code as other roles; '
                  'first drop unknown triggers and foreign keys, protect any audit table as SECURITY.md says, and then: '
                  'REVOKE TRIGGER, REFERENCES ON %2$s FROM %1$s CASCADE',
                  string_agg(DISTINCT role, ', '), string_agg(DISTINCT name, ', '))
    FROM risky_grant HAVING count(*) > 0)";

} // namespace

void Examination::triggers() {
    const Session &session = client_.session();
    for (const Record &row : probe(foreign_functions_query, {session.schema()}))
        warn("rights", *row.value());
    if (session.is_extension())
        for (const Record &row : probe(untrusted_triggers_query, {session.schema()}))
            warn("rights", *row.value());
    for (const Record &row : probe(grants_query, {session.schema()}))
        hint("rights", *row.value());
}

} // namespace leasectl
