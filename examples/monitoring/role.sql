-- Name the role prometheus for Debian's exporter service, which connects over the socket as that user.
-- For an exporter on another machine, add a PASSWORD.
CREATE ROLE monitor LOGIN;
GRANT pg_monitor TO monitor;
