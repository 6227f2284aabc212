GRANT USAGE ON SCHEMA thatschema TO monitor;
ALTER ROLE monitor IN DATABASE jobs SET search_path = thatschema;
