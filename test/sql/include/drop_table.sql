\set ECHO none
-- Drops the table, and what is made of it, out of the extension. For \i, like outcome.sql.
\ir drop_views.sql
\set ECHO none
-- From 17 on a table leaves its extension only with its row type, which the script took out.
SELECT current_setting('server_version_num')::int >= 170000 AS with_type \gset
\if :with_type
    ALTER EXTENSION lease ADD TYPE dist_lock;
\endif
ALTER EXTENSION lease DROP TABLE dist_lock;
DROP TABLE dist_lock;
\set ECHO all
