-- Begins a move between the extension and the hosted script.
-- Invariant: a move is one transaction. It gives up soon if it has to wait, because renewals wait for the move.
\set ON_ERROR_STOP on
\set QUIET on
BEGIN ISOLATION LEVEL READ COMMITTED;
SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL lock_timeout = '2s';
SET LOCAL synchronous_commit = on;
SET LOCAL jit = off; -- the planner overrates the queries of the catalog, and would compile them
