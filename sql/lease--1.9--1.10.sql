-- Updates lease from 1.9 to 1.10.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.10'" to load this file. \quit

-- This function now warns about a key that looks like a period, or ends in a line break.
CREATE OR REPLACE FUNCTION lease_run_check(
    name text, every interval, zone text DEFAULT NULL, start interval DEFAULT '0', attempts integer DEFAULT 1,
    INOUT key text DEFAULT NULL,
    OUT due boolean, OUT succeeded boolean, OUT period_start timestamptz, OUT warning text, OUT overlap text)
LANGUAGE plpgsql COST 10000 SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    mistake pg_catalog.text;
BEGIN
    PERFORM set_config('search_path', extnamespace::regnamespace::text || ', pg_temp', true)
       FROM pg_extension WHERE extname = 'lease';
    SELECT c.key, c.due, c.succeeded, c.period_start, c.warning, c.overlap
      INTO key, due, succeeded, period_start, warning, overlap
      FROM dist_lock_check_run(name, every, zone, start, attempts, key) AS c;

    -- These keys still work, because refusing or trimming them would repeat the jobs that have used them.
    IF every IS NOT NULL THEN
        RETURN;
    ELSIF ascii(right(key, 1)) IN (10, 13) THEN
        mistake := 'ends in a line break, so it differs from the same key without one; '
                   'if the key was read from a file, remove the line break';
    ELSIF key COLLATE "C" ~* '^(@{0,1}(hourly|daily|nightly|weekly|monthly|quarterly|yearly|annually)|'
              '([0-9]{1,5}([.][0-9]+){0,1} {0,1}([smhdwy]|(sec|second|min|minute|hr|hour|day|week|mon|month|year)s{0,1}) {0,1}){1,3})$'
          AND key COLLATE "C" !~* '^[0-9a-f]{5,}$' THEN -- a commit hash
        mistake := 'looks like a period, but the job runs only once for each key; '
                   'to run it once in each period, use once_per, or --once-per in leasectl';
    END IF;
    IF mistake IS NOT NULL THEN
        mistake := pg_catalog.format('key %s of lease "%s" %s', pg_catalog.to_json(key), name, mistake);
        RAISE WARNING USING MESSAGE = mistake;
        warning := pg_catalog.concat_ws('; ', warning, mistake);
    END IF;
END $$;
