-- Runs lease-hosted-plain.sql with psql, and exits with status 3 if it fails: psql -f lease-hosted.sql
-- For any other tool, or to copy the script, take lease-hosted-plain.sql. See doc/hosted.md.
\set ON_ERROR_STOP on
\set QUIET on
\ir lease-hosted-plain.sql
