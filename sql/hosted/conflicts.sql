-- Refuses to go on if one of the public names is taken by an object that is not part of the installation.
-- Invariant: the script adopts no object that it did not create.

DECLARE
    existing record;
BEGIN
    SELECT object, name, pg_get_userbyid(owner) AS owner INTO existing FROM lease_internal.objects(target)
     WHERE name IS NOT NULL AND (name = ANY (old_objects) AND pg_get_userbyid(owner) = current_user) IS NOT TRUE
       -- pg_restore --clean of an older dump leaves our newer routines behind, which its list of objects lacks.
       AND NOT (installed IS NOT NULL AND pg_get_userbyid(owner) = current_user AND object IN (
           SELECT oid::regprocedure::text FROM pg_proc
            WHERE 'search_path=lease_internal, pg_temp' = ANY (proconfig)
               OR (starts_with(proname, 'dist_lock_') AND starts_with(obj_description(oid, 'pg_proc'), 'Internal. '))));
    IF installed IS NOT NULL AND existing.name = ANY (old_objects) THEN
        RAISE duplicate_object USING MESSAGE = format('%s already exists', existing.object),
            DETAIL = format('All objects of lease need one owner, but this one belongs to role "%s", '
                            'and schema "lease_internal" to role "%s".', existing.owner, current_user),
            HINT = 'If you have changed its owner, change it back. To give all of lease a new owner, use REASSIGN OWNED, '
                   'which also transfers the old owner''s databases and other objects.';
    ELSIF FOUND THEN
        RAISE duplicate_object USING MESSAGE = format('%s already exists', existing.object),
            HINT = 'Rename it, or put another schema first in "search_path". '
                   'If pg_restore --clean left it behind, see "Restore a dump of an older version" in doc/hosted.md.';
    END IF;
END;
