-- lease 1.2: objects that 1.1 does not have, and their rights.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.2'" to load this file. \quit

DO LANGUAGE plpgsql $$ BEGIN
CREATE FUNCTION lease_renew_each(names text[], owners text[], ttls interval[], tokens bigint[])
RETURNS boolean[]
AS 'MODULE_PATHNAME', 'lease_renew_each'
LANGUAGE C VOLATILE PARALLEL UNSAFE COST 10000;
EXCEPTION WHEN undefined_function THEN
    RAISE undefined_function USING MESSAGE := 'this session has loaded an older library of extension "lease"',
        HINT := 'Run the command in a new session. If the server preloads the library, restart the server first.';
END $$;

COMMENT ON FUNCTION lease_renew_each(text[], text[], interval[], bigint[]) IS
'Renews several leases, each with its own owner, ttl and token, and never waits for a row. Returns an answer for each lease. True: renewed. False: the owner does not hold the lease. NULL: unchanged, because the row is locked or the ttl was refused.';

CREATE FUNCTION lease_release_nowait(name text, owner text, keep interval DEFAULT NULL, token bigint DEFAULT NULL)
RETURNS boolean
LANGUAGE sql VOLATILE PARALLEL UNSAFE COST 10000 SET lock_timeout TO '10ms'
RETURN lease_release(name, owner, keep, token);

COMMENT ON FUNCTION lease_release_nowait(text, text, interval, bigint) IS
'Does the same as lease_release(), but raises SQLSTATE 55P03 after 10 ms at a lock, such as that of a fence.';

-- The view counts the locks of the queues (see src/locks/gate.cpp), because lease_waiters reads the whole table.
-- It calls no new C function, which sessions with an older library would lack.
DO LANGUAGE plpgsql $$
DECLARE -- a new definition would reset options that an administrator has set, such as security_invoker
    options text := (SELECT pg_catalog.array_to_string(reloptions, ', ') FROM pg_catalog.pg_class
                     WHERE oid OPERATOR(pg_catalog.=) 'leases'::pg_catalog.regclass);
BEGIN
CREATE OR REPLACE VIEW leases AS
SELECT d.name,
       CASE WHEN r.may_see THEN d.owner END AS owner,
       r.state,
       d.token,
       d.granted_to AS role,
       d.acquired_at,
       d.renewed_at,
       d.expiry,
       CASE WHEN d.expiry OPERATOR(pg_catalog.=) 'infinity'::pg_catalog.timestamptz THEN NULL
            WHEN d.expiry OPERATOR(pg_catalog.>) c.now THEN d.expiry OPERATOR(pg_catalog.-) c.now
            ELSE '0'::pg_catalog.interval
       END AS remaining,
       d.session_pid,
       CASE WHEN q.lengths IS NULL THEN 0
            ELSE COALESCE((q.lengths OPERATOR(pg_catalog.->) pg_catalog.left(pg_catalog.encode(pg_catalog.sha256(
                     pg_catalog.convert_to(d.name, pg_catalog.getdatabaseencoding())), 'hex'), 16))::pg_catalog.int8, 0)
       END AS waiters,
       d.grants,
       d.takeovers,
       d.min_margin,
       CASE WHEN r.may_see THEN
           CASE WHEN r.state OPERATOR(pg_catalog.=) 'expired' THEN d.owner ELSE d.last_owner END
       END AS last_owner,
       CASE WHEN r.state OPERATOR(pg_catalog.=) 'expired' THEN 'expired' ELSE d.last_end END AS last_end,
       CASE WHEN r.state OPERATOR(pg_catalog.=) 'held' THEN n.note END AS note
FROM ONLY dist_lock AS d
     CROSS JOIN (SELECT pg_catalog.clock_timestamp() AS now OFFSET 0) AS c
     CROSS JOIN LATERAL (
         SELECT CASE WHEN d.expiry OPERATOR(pg_catalog.>) c.now
                     THEN CASE WHEN d.owner IS NOT NULL THEN 'held' ELSE 'cooling' END
                     WHEN d.owner IS NOT NULL AND d.expiry IS NOT NULL THEN 'expired'
                     ELSE 'free'
                END AS state,
                pg_catalog.pg_has_role('pg_read_all_stats', 'USAGE')
                OR EXISTS (SELECT FROM pg_catalog.pg_roles AS o
                           WHERE o.rolname OPERATOR(pg_catalog.=) d.granted_to::pg_catalog.name
                             AND pg_catalog.pg_has_role(o.oid, 'USAGE')) AS may_see
     ) AS r
     LEFT JOIN (SELECT pg_catalog.jsonb_object_agg(pg_catalog.encode(w.digest, 'hex'), w.waiters) AS lengths
                FROM (SELECT pg_catalog.oidsend(l.classid) OPERATOR(pg_catalog.||) pg_catalog.oidsend(l.objid) AS digest,
                             pg_catalog.count(*) AS waiters
                      FROM pg_catalog.pg_locks AS l
                           JOIN pg_catalog.pg_database AS b ON b.oid OPERATOR(pg_catalog.=) l.database
                      WHERE l.locktype OPERATOR(pg_catalog.=) 'advisory' AND l.objsubid OPERATOR(pg_catalog.=) 27650
                        AND b.datname OPERATOR(pg_catalog.=) pg_catalog.current_database()
                        AND NOT EXISTS (SELECT FROM lease_activity() LIMIT 0) -- only checks the right to see waiters
                      GROUP BY digest) AS w) AS q
            ON true
     LEFT JOIN dist_lock_note AS n
            ON n.name OPERATOR(pg_catalog.=) d.name AND n.token OPERATOR(pg_catalog.=) d.token;
IF options IS NOT NULL THEN
    EXECUTE pg_catalog.format('ALTER VIEW leases SET (%s)', options);
END IF;
END $$;

-- Rights on dist_lock alone let the owner of the database dump and restore it, as in version 1.0.
GRANT SELECT, INSERT ON dist_lock_note TO pg_database_owner;

-- Rights. This part comes last, and finds only names in pg_catalog.
SET LOCAL search_path = pg_catalog, pg_temp;

DO LANGUAGE plpgsql $$
DECLARE
    -- Each new object takes the rights of an older one. So an update opens nothing that an administrator has closed.
    heirs CONSTANT text[] := ARRAY[
        ['dist_lock_note',      'dist_lock'],
        ['dist_lock_note',      'leases'],
        ['lease_acquire_all',   'lease_acquire'],
        ['lease_hand_over',     'lease_release'],
        ['lease_purge_batches', 'lease_purge'],
        ['lease_release_all',   'lease_release'],
        ['lease_reopen',        'lease_release']];

    database_owner CONSTANT oid := 'pg_database_owner'::regrole;
    initial pg_init_privs[];
    commands text[];
    command text;
BEGIN
    WITH member AS (
        SELECT d.classid, d.objid, o.*, e.extowner, d.xmin = e.xmin AS is_new -- made by this transaction
        FROM pg_extension AS e
             JOIN pg_depend AS d ON (d.refclassid, d.refobjid, d.deptype) = (e.tableoid, e.oid, 'e')
             CROSS JOIN LATERAL (
                 SELECT relname, 'TABLE ' || oid::regclass, relkind = 'v', relowner, COALESCE(relacl, acldefault('r', relowner))
                 FROM pg_class WHERE (tableoid, oid) = (d.classid, d.objid)
                 UNION ALL
                 SELECT proname, 'ROUTINE ' || oid::regprocedure, false, proowner, COALESCE(proacl, acldefault('f', proowner))
                 FROM pg_proc WHERE (tableoid, oid) = (d.classid, d.objid)
             ) AS o (name, object, is_view, owner, acl)
        WHERE e.extname = 'lease'
    ), held AS (
        SELECT m.*, a.grantee, a.privilege_type AS privilege, a.is_grantable FROM member AS m, aclexplode(m.acl) AS a
    ), heir AS (
        SELECT m.*, heirs[i][2] AS model FROM generate_subscripts(heirs, 1) AS i JOIN member AS m ON m.name = heirs[i][1]
    ), wanted AS (
        -- Programs may rely on the rights of an object that existed before. It only gains what a restore needs.
        SELECT h.object, r.privilege, r.grantee, r.is_grantable
        FROM heir AS h JOIN held AS r ON r.name = h.model
        WHERE r.grantee <> h.owner AND (r.privilege = 'SELECT' OR NOT r.is_view) AND (h.is_new OR r.privilege = 'INSERT')
    ), unwanted AS (
        -- The owner of the database keeps its rights only if all roles may read leases and notes.
        SELECT object, privilege, grantee FROM held
        WHERE name IN (SELECT name FROM heir) AND grantee <> owner
          AND CASE WHEN grantee <> database_owner THEN is_new
                   ELSE classid = 'pg_class'::regclass AND (SELECT NOT bool_and(has_table_privilege('public', objid, 'SELECT'))
                                                            FROM member WHERE name IN ('leases', 'dist_lock_note')) END
        EXCEPT SELECT object, privilege, grantee FROM wanted
    ), change AS (
        SELECT 'REVOKE %s ON %s FROM %s' AS pattern, * FROM unwanted
        UNION ALL
        SELECT concat('GRANT %s ON %s TO %s', CASE WHEN is_grantable THEN ' WITH GRANT OPTION' END), object, privilege, grantee
        FROM (TABLE wanted EXCEPT SELECT object, privilege, grantee, is_grantable FROM held) AS missing
    ), scripted AS (
        -- The rights that the scripts give, without those from administrators. A GRANT or REVOKE in a script records
        -- both as initial privileges. pg_dump would then omit them, and pg_upgrade would fail after DROP ROLE.
        -- The first release of the update to 1.1 did so for dist_lock.
        SELECT m.objid, m.classid, 0, 'e',
               CASE m.name
                   WHEN 'dist_lock' THEN acldefault('r', m.extowner)
                   WHEN 'dist_lock_note' THEN acldefault('r', m.extowner) || makeaclitem(0, m.extowner, 'SELECT', false)
                                              || format('pg_database_owner=ar/%s', m.extowner::regrole)::aclitem
                   ELSE (SELECT array_agg(item) FROM pg_init_privs AS i, unnest(i.initprivs) AS item
                         WHERE (i.classoid, i.objoid, i.objsubid) = (m.classid, m.objid, 0)
                           AND EXISTS (SELECT FROM aclexplode(ARRAY[item]) WHERE grantee IN (0, grantor, database_owner)))
               END
        FROM member AS m
    )
    SELECT ARRAY(SELECT format(pattern, privilege, object, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END)
                 FROM change ORDER BY 1),
           ARRAY(SELECT ROW(s.*)::pg_init_privs FROM scripted AS s)
    INTO commands, initial;

    FOREACH command IN ARRAY commands LOOP
        EXECUTE command;
    END LOOP;

    -- No SQL command sets the initial privileges alone. Since PostgreSQL 17, pg_shdepend lists their roles.
    DELETE FROM pg_init_privs WHERE (classoid, objoid) IN (SELECT classoid, objoid FROM unnest(initial));
    INSERT INTO pg_init_privs SELECT * FROM unnest(initial) WHERE initprivs IS NOT NULL;
    DELETE FROM pg_shdepend AS s USING unnest(initial) AS i, pg_database AS b
    WHERE (s.dbid, s.classid, s.objid, s.deptype) = (b.oid, i.classoid, i.objoid, 'i') AND b.datname = current_database()
      AND (s.objsubid <> 0 OR s.refobjid NOT IN (SELECT grantee FROM aclexplode(i.initprivs)));
END $$;
