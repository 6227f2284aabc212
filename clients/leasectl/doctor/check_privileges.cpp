// Finds roles that have more or fewer privileges on leases than the administrator intends.

#include "leasectl/doctor/examination.hpp"

namespace leasectl {

namespace {

// The objects in the schema $1, and the roles that may use each. "public" stands for all roles.
const std::string privileges = R"(
    WITH object (id, name, right_on, acl) AS (
        SELECT oid, proname, 'EXECUTE ON ROUTINE', coalesce(proacl, acldefault('f', proowner))
        FROM pg_proc WHERE pronamespace = $1::text::regnamespace AND proname LIKE 'lease%'
        UNION ALL
        SELECT oid, relname, 'SELECT ON', relacl
        FROM pg_class WHERE relnamespace = $1::text::regnamespace
                        AND relname IN ('dist_lock', 'dist_lock_note', 'leases', 'lease_runs')
    ), role (role_id, role) AS (
        SELECT oid, rolname FROM pg_roles UNION ALL SELECT 0, 'public'
    ), may AS (
        SELECT * FROM object, role
        WHERE CASE right_on WHEN 'SELECT ON'
              THEN has_table_privilege(role, id, 'SELECT, INSERT, UPDATE, DELETE, TRUNCATE')
              ELSE has_function_privilege(role, id, 'EXECUTE') END
    ))";

// A wrapper function that runs with the caller's privileges gives no access, so it does not count.
const std::string web_roles_query = privileges + R"(
    SELECT string_agg(DISTINCT role::text, ', ') FROM may
    WHERE role IN ('anon', 'anonymous', 'authenticated', 'web_anon')
      AND has_schema_privilege(role, $1::text::regnamespace, 'USAGE')
      AND (right_on = 'SELECT ON'
           OR name IN ('lease_try', 'lease_try_any', 'lease_acquire', 'lease_break', 'lease_purge',
                       'lease_activity')
              AND id IN (SELECT oid FROM pg_proc WHERE prosecdef OR prokind = 'p' OR probin IS NOT NULL))
    HAVING count(*) > 0)";

// Lists the roles that may execute private helpers of the hosted script. These are unsafe because
// they use their caller's search_path: they have neither a SET clause nor a bound body. The script
// shares the five exceptions on purpose, and they qualify every name.
constexpr const char *private_helpers_query = R"(
    SELECT string_agg(DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, ', ')
    FROM pg_proc, aclexplode(coalesce(proacl, acldefault('f', proowner)))
    WHERE pronamespace = to_regnamespace('lease_internal') AND grantee <> proowner
      AND proconfig IS NULL AND prosqlbody IS NULL
      AND proname NOT IN ('acquire', 'is_in_maintenance', 'may_commit', 'owns_transaction', 'refusal_to_commit')
    HAVING count(*) > 0)";

// Lists each grant that bypasses a revoked privilege through an equivalent object. The owner of the
// database and the readers of dist_lock need the notes for a dump.
const std::string bypasses_query = privileges + R"(
    SELECT format('%1$s is denied %2$s, but can bypass that through %3$s; to fix this: '
                  'REVOKE %4$s %5$s.%3$s FROM %1$s',
                  CASE role_id WHEN 0 THEN 'PUBLIC' ELSE quote_ident(role) END,
                  closed, name, right_on, $1::text)
    FROM may AS m JOIN (VALUES ('dist_lock_note', 'leases'), ('lease_runs', 'leases'),
                               ('lease_acquire_all', 'lease_acquire'),
                               ('lease_release_all', 'lease_release'),
                               ('lease_hand_over', 'lease_release'),
                               ('lease_reopen', 'lease_release')) AS d (name, closed) USING (name),
         LATERAL (SELECT array_agg(name::text) FROM may WHERE role = m.role) AS o (allowed)
    WHERE role_id IN (SELECT grantee FROM aclexplode(acl)
                      WHERE privilege_type IN ('SELECT', 'EXECUTE'))
      AND closed <> ALL (allowed) AND role <> 'pg_database_owner'
      AND CASE closed WHEN 'leases' THEN 'dist_lock' <> ALL (allowed)
                      WHEN 'lease_acquire' THEN 'lease_try' = ANY (allowed) ELSE true END
    ORDER BY 1)";

// A dump of version 1.2 can revoke the view, but leave the table readable by the owner of the new
// database.
constexpr const char *database_owner_query = R"(
    SELECT format('the owner of the database is denied leases, but can bypass that through dist_lock; '
                  'unless it runs pg_dump, fix this with: REVOKE SELECT ON %s.dist_lock FROM pg_database_owner', $1::text)
    FROM pg_database
    WHERE datname = current_database()
      AND has_table_privilege('pg_database_owner', to_regclass($1::text || '.dist_lock'), 'SELECT')
      AND NOT has_table_privilege(datdba, to_regclass($1::text || '.leases'), 'SELECT'))";

// Lists the views through which PUBLIC can still write runs, although it cannot use leases.
constexpr const char *open_views_query = R"(
    SELECT string_agg(format('%s.%s', $1::text, relname), ', ' ORDER BY relname) FROM pg_class
    WHERE relnamespace = $1::text::regnamespace
      AND relname IN ('dist_lock_held_run', 'dist_lock_new_run', 'dist_lock_own_run')
      AND has_table_privilege('public', oid, 'INSERT, UPDATE, DELETE')
      AND NOT has_table_privilege('public', to_regclass($1::text || '.leases'), 'SELECT')
      AND NOT has_function_privilege('public', to_regproc($1::text || '.lease_try'), 'EXECUTE')
    HAVING count(*) > 0)";

// With both INSERT and UPDATE on one view, ON CONFLICT DO UPDATE reaches the runs of other roles. A
// dump of version 1.2 can restore that.
constexpr const char *upserts_query = R"(
    SELECT DISTINCT format('%1$s has %2$s on %3$s, and so can change the runs of other roles; to fix '
                           'this: REVOKE %2$s ON %4$s.%3$s FROM %1$s',
                           CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END,
                           privilege_type, relname, $1::text)
    FROM pg_class, aclexplode(relacl)
    WHERE relnamespace = $1::text::regnamespace
      AND (relname, privilege_type) IN (('dist_lock_held_run', 'INSERT'), ('dist_lock_new_run', 'UPDATE'))
      AND NOT has_table_privilege(CASE grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(grantee) END,
                                  to_regclass($1::text || '.dist_lock_run'), privilege_type)
    ORDER BY 1)";

// With these privileges, LOCK TABLE follows a view into dist_lock. They serve no other purpose
// there.
constexpr const char *locks_query = R"(
    SELECT format('%1$s may lock dist_lock through %2$s, and so can stop all renewals; to fix this: '
                  'REVOKE %3$s ON %4$s.%2$s FROM %1$s',
                  CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END, relname,
                  string_agg(DISTINCT privilege_type, ', '), $1::text)
    FROM pg_class, aclexplode(relacl)
    WHERE relnamespace = $1::text::regnamespace AND relname IN ('leases', 'lease_runs')
      AND privilege_type IN ('UPDATE', 'DELETE', 'TRUNCATE', 'MAINTAIN')
      AND NOT has_table_privilege(CASE grantee WHEN 0 THEN 'public' ELSE pg_get_userbyid(grantee) END,
                                  to_regclass($1::text || '.dist_lock'), 'UPDATE, DELETE, TRUNCATE')
    GROUP BY grantee, relname ORDER BY 1)";

// Password rotation alternates between a login role and a member with a longer name, such as
// app_clone.
constexpr const char *rotating_roles_query = R"(
    SELECT DISTINCT format('role %1$I cannot renew the leases of its member %2$I; if password rotation '
                           'alternates between them: ALTER ROLE %2$I SET role = %1$I', p.rolname, c.rolname)
    FROM pg_auth_members AS m JOIN pg_roles AS p ON p.oid = m.roleid
                              JOIN pg_roles AS c ON c.oid = m.member
    WHERE p.rolcanlogin AND c.rolcanlogin AND starts_with(c.rolname, p.rolname)
      AND NOT pg_has_role(p.oid, c.oid, 'USAGE')
      AND NOT EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) AS line
                      WHERE setrole = c.oid AND line LIKE 'role=%')
      AND (c.rolname = current_user OR c.rolname IN (SELECT role FROM @.leases)))";

} // namespace

void Examination::web_roles() {
    std::string remedy = "CALL lease_internal.admit('ROLE') for each application, and then CALL "
                         "lease_internal.lock_down()";
    if (client_.session().is_extension())
        remedy = "grant the functions and views to each application, and revoke them from PUBLIC "
                 "and these roles";
    for (const Record &row : probe(web_roles_query, {client_.session().schema()}))
        warn("rights", "clients of a web API can read or block leases as " + *row.value() +
                           "; to fix this, as the owner of the lease functions: " + remedy);
}

void Examination::private_helpers() {
    if (client_.session().is_extension())
        return;
    for (const Record &row : probe(private_helpers_query))
        hint("rights", *row.value() +
                           " may execute private routines in lease_internal, and so could "
                           "run code as their owner; to fix this, as that owner: run the "
                           "current lease-hosted-plain.sql again, which may reset all lease "
                           "privileges, and then repeat any admit(), lock_down(), GRANT and "
                           "REVOKE of your own");
}

void Examination::bypasses() {
    for (const std::string &query :
         {bypasses_query, std::string(database_owner_query), std::string(locks_query)})
        for (const Record &row : probe(query, {client_.session().schema()}))
            warn("rights", *row.value());
}

void Examination::views_of_runs() {
    const Session &session = client_.session();
    for (const Record &row : probe(open_views_query, {session.schema()}))
        warn("rights", "leases are restricted, but every role can still write runs through " +
                           *row.value() +
                           "; to fix this, grant each application what PUBLIC has on these views "
                           "(psql's \\dp shows it), and then: REVOKE ALL ON " +
                           *row.value() + " FROM PUBLIC");
    for (const Record &row : probe(upserts_query, {session.schema()}))
        warn("rights", *row.value());
}

void Examination::rotating_roles() {
    for (const Record &row : probe(rotating_roles_query))
        warn("rights", *row.value());
}

} // namespace leasectl
