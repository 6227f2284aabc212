-- Prepares this session to install the extension or the hosted script into a schema of its own.
CREATE SCHEMA lease;
GRANT USAGE ON SCHEMA lease TO PUBLIC;
SET search_path = lease;
