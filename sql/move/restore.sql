-- Restores what save.sql has saved.
INSERT INTO :schema.dist_lock TABLE saved_lease;
INSERT INTO :schema.dist_lock_note TABLE saved_note;
INSERT INTO :schema.dist_lock_run TABLE saved_run;
SELECT command FROM saved_command ORDER BY step \gexec
