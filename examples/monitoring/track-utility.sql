ALTER ROLE jobs SET pg_stat_statements.track_utility = off;
