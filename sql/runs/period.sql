-- The key of a period.
-- Invariant: the key depends on no setting of the session, and never returns to an earlier period.

CREATE OR REPLACE FUNCTION lease_period(
    every interval, zone text DEFAULT NULL, start interval DEFAULT '0', at timestamptz DEFAULT clock_timestamp())
RETURNS text
LANGUAGE plpgsql STABLE PARALLEL SAFE SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    origin CONSTANT timestamp := timestamp '2001-01-01'; -- a Monday
    months numeric := extract(year FROM every) * 12 + extract(month FROM every);
    start_months numeric := extract(year FROM start) * 12 + extract(month FROM start);
    start_time interval;
    wall timestamp;
BEGIN
    IF every IS NULL OR start IS NULL OR at IS NULL THEN
        RAISE null_value_not_allowed USING MESSAGE = 'period, start and time must not be null';
    ELSIF NOT (isfinite(start) AND isfinite(at)) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'start and time must be finite';
    ELSIF every NOT BETWEEN '1 s' AND '100 years' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'period must be between one second and 100 years';
    ELSIF every <> date_trunc(CASE months WHEN 0 THEN 'second' ELSE 'month' END, every) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'period must be a whole number of either seconds or months';
    END IF;
    start_time := start - date_trunc('month', start);
    IF start >= every OR start_time < '0' OR start_months NOT BETWEEN 0 AND months
       OR (months > 0 AND start_time >= '28 days') THEN
        RAISE invalid_parameter_value USING MESSAGE = 'start must be within each period',
            HINT = 'Specify an offset shorter than the period, for example 3 hours for a daily period that begins at 03:00.';
    ELSIF zone IS NULL AND every > '1 h' THEN
        RAISE invalid_parameter_value USING MESSAGE = 'a period of more than one hour needs a time zone',
            HINT = 'Name the zone in which the job is scheduled, for example Europe/Berlin or UTC.';
    -- PostgreSQL would take CET as a zone without summer time, and UTC+2 as a zone west of Greenwich.
    ELSIF zone COLLATE "C" !~* '^(UTC|GMT|Z|Etc/GMT([-+]([0-9]|1[0-2])|-1[34])|[a-z]+(/[a-z_-]+)+)$' THEN
        RAISE invalid_parameter_value USING MESSAGE = format('time zone "%s" not recognized', zone),
            HINT = 'Use UTC or a name such as Europe/Berlin, not an abbreviation or an offset.';
    END IF;

    at := at + least(every / 4, '30 s'); -- for machines whose clock is ahead
    wall := at AT TIME ZONE zone;        -- also refuses an unknown zone
    IF every <= '1 h' THEN
        wall := at AT TIME ZONE 'UTC';
    ELSIF wall - ((at - interval '3 h') AT TIME ZONE zone) < '3 h' THEN -- the clocks were just set back
        wall := (SELECT max(t AT TIME ZONE zone) FROM generate_series(at - interval '3 h', at, '1 min') AS t);
    END IF;

    IF months = 0 THEN
        wall := date_bin(every, wall, origin + start);
    ELSE
        wall := wall - start_time;
        wall := origin + start + every * floor(
            ((extract(year FROM wall) - extract(year FROM origin)) * 12 + extract(month FROM wall) - 1 - start_months) / months);
    END IF;
    RETURN to_char(wall, 'YYYY-MM-DD"T"HH24:MI:SS');
END $$;

COMMENT ON FUNCTION lease_period(interval, text, interval, timestamptz) IS
'Returns the beginning of the period that contains "at", as a string that identifies the runs of that period. Periods of up to an hour use UTC, and longer ones use the local time in "zone". "start" shifts the boundaries: with 2 hours, a day begins at 02:00.';
