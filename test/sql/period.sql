-- lease_period gives each day, week and month one key, through all changes of the clocks.
CREATE EXTENSION lease;
SET TimeZone = 'Pacific/Kiritimati';
\set VERBOSITY terse

SELECT every, start, at, lease_period(every::interval, 'Europe/Berlin', start::interval, at::timestamptz)
  FROM (VALUES ('1 s', '0', '2027-07-01 10:00:00.74Z'), ('1 s', '0', '2027-07-01 10:00:00.75Z'),
               ('1 h', '15 min', '2027-07-01 10:10Z'), ('6 h', '0', '2027-07-01 10:10Z'),
               ('1 day', '3 h', '2027-07-01 00:59:29Z'), ('1 day', '3 h', '2027-07-01 00:59:30Z'),
               ('1 week', '0', '2027-07-01 10:00Z'), ('1 month', '14 days 3 h', '2027-03-02 10:00Z'),
               ('3 months', '0', '2027-06-30 10:00Z'), ('1 year', '3 months', '2027-02-01 10:00Z'),
               ('1 month', '0', '1999-12-31 10:00Z')) AS t (every, start, at);

CREATE TEMP TABLE zones AS
SELECT unnest('{Europe/Berlin, America/New_York, America/Santiago, Australia/Lord_Howe, Antarctica/Troll, Asia/Kolkata}'::text[]) AS zone;

-- A job that starts with its period gets that key for two years, also if its clock is 20 s ahead or behind.
SELECT unit, count(*) AS starts,
       count(*) FILTER (WHERE lease_period(every, zone, start, (day + start) AT TIME ZONE zone + error)::timestamp <> day + start) AS wrong
  FROM zones, unnest('{day, week, month}'::text[]) AS unit, CAST('1 ' || unit AS interval) AS every,
       generate_series(date_trunc(unit, timestamp '2027-01-01'), '2028-12-31', every) AS day,
       unnest('{0, 02:30, 23:30}'::interval[]) AS start, unnest('{-20 s, 20 s}'::interval[]) AS error
 GROUP BY unit ORDER BY unit;

-- Around each change of the clocks, the key stays or advances by one day.
SELECT DISTINCT lease_period('1 day', zone, start, at + '20 min')::date - lease_period('1 day', zone, start, at)::date AS step
  FROM (SELECT * FROM zones, generate_series(timestamptz '2027-01-01Z', '2028-12-31Z', '24 h') AS day
         WHERE (day + '24 h') AT TIME ZONE zone - day AT TIME ZONE zone <> '24 h') AS change,
       generate_series(day, day + '28 h', '20 min') AS at, unnest('{0, 01:45, 02:30, 23:30}'::interval[]) AS start
 ORDER BY step;

SELECT lease_period('1 day');
SELECT lease_period('1 day', 'Europe/Nowhere');
SELECT lease_period('1 min', 'Europe/Nowhere');
SELECT lease_period('1 day', 'UTC+2');
SELECT lease_period('1 day', 'CET');
SELECT lease_period('1 day', 'Etc/GMT+13');
SELECT lease_period('0');
SELECT lease_period('-1 h');
SELECT lease_period('1.5 s');
SELECT lease_period('1 month 1 day', 'UTC');
SELECT lease_period('1 day', 'UTC', '24 h');
SELECT lease_period('1 month', 'UTC', '28 days');
SELECT lease_period('1 min', at => 'infinity');
\echo :LAST_ERROR_SQLSTATE
SELECT lease_period(NULL);

DROP EXTENSION lease;
