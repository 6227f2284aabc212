-- Updates lease from 1.10 to 1.11.
\echo Use "ALTER EXTENSION lease UPDATE TO '1.11'" to load this file. \quit

-- This function now warns about a key whose last attempt was interrupted.
