CREATE ROLE monitor LOGIN;
GRANT pg_monitor TO monitor;
