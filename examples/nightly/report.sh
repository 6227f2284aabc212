#!/bin/sh
# /usr/local/bin/nightly-report
psql -X -v ON_ERROR_STOP=1 -v name="$LEASE_NAME" -v token="$LEASE_TOKEN" <<'END'
BEGIN;
CALL write_report();
SELECT lease_run_finish(:'name', :token);
COMMIT;
END
