-- Removes the table shedlock when no node uses it any more.
DROP TABLE shedlock;
DROP FUNCTION shedlock_takes_lease;
