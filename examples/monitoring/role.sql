-- Name the role prometheus for Debian's exporter service, which connects over the socket as that user.
CREATE ROLE monitor LOGIN;
GRANT pg_monitor TO monitor;
