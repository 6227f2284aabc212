psql -X -v ON_ERROR_STOP=1 -v name="$LEASE_NAME" -v owner="$LEASE_OWNER" <<'END'
SELECT lease_set_note(:'name', :'owner', 'half done');
END
