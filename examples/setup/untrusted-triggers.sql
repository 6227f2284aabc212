SELECT tgrelid::regclass, tgname, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS granted_to
  FROM pg_extension JOIN pg_class AS c ON relnamespace = extnamespace JOIN pg_trigger ON tgrelid = c.oid, aclexplode(relacl)
 WHERE extname = 'lease' AND relname IN ('dist_lock', 'dist_lock_note') AND NOT tgisinternal AND tgenabled = 'O'
   AND privilege_type = 'TRIGGER' AND (grantee = 0 OR NOT pg_has_role(grantee, relowner, 'USAGE'));
