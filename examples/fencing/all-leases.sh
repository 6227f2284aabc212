psql -X -v ON_ERROR_STOP=1 -v tokens="$LEASE_TOKENS" <<'END'
BEGIN;
SELECT lease_fence(key, value::bigint) FROM json_each_text(:'tokens');
DELETE FROM report WHERE day < current_date - 90;
COMMIT;
END
