-- Restores what save.sql has saved.
INSERT INTO :schema.dist_lock TABLE saved_lease;
INSERT INTO :schema.dist_lock_note TABLE saved_note;
INSERT INTO :schema.dist_lock_run TABLE saved_run;

-- The saved trigger function takes the place and the definition of the new one.
SET LOCAL citus.enable_ddl_propagation = off;
SELECT fenced, pg_get_functiondef(fenced) AS definition, quote_nullable(obj_description(fenced, 'pg_proc')) AS comment,
       EXISTS (SELECT FROM pg_extension WHERE extname = 'lease') AS is_extension
  FROM to_regprocedure(:'schema' || '.lease_fenced()') AS fenced \gset
\if :is_extension
    ALTER EXTENSION lease DROP FUNCTION :fenced;
\endif
DROP FUNCTION :fenced;
ALTER FUNCTION :schema.lease_fenced_saved() RENAME TO lease_fenced;
SELECT :'definition' \gexec
ALTER FUNCTION :fenced OWNER TO :next_owner;
COMMENT ON FUNCTION :fenced IS :comment;
\if :is_extension
    -- pg_dump omits the privileges that a function has when it joins an extension, so they must be the default ones.
    SELECT format('REVOKE ALL ON FUNCTION %s FROM %s CASCADE', :'fenced', grantee::regrole)
      FROM pg_proc, aclexplode(proacl) WHERE oid = :'fenced'::regprocedure AND grantee NOT IN (0, proowner) \gexec
    GRANT EXECUTE ON FUNCTION :fenced TO PUBLIC;
    ALTER EXTENSION lease ADD FUNCTION :fenced;
\endif

SELECT command FROM saved_command ORDER BY step \gexec
