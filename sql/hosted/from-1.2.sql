-- Adds the columns that the runs of version 1.2 lack.
-- Invariant: it does not rewrite the table.

ALTER TABLE IF EXISTS dist_lock_run
    ADD COLUMN IF NOT EXISTS period interval,
    ADD COLUMN IF NOT EXISTS period_start timestamptz,
    ADD COLUMN IF NOT EXISTS period_end timestamptz;
