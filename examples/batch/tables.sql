CREATE TABLE invoice (id bigint PRIMARY KEY, sent timestamptz);
CREATE TRIGGER fenced BEFORE UPDATE ON invoice
    FOR EACH STATEMENT EXECUTE FUNCTION lease_fenced('invoices');
