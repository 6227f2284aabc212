-- The functions for attached leases, which need code in the server.

CREATE OR REPLACE FUNCTION lease_attach(name text, owner text) RETURNS boolean
LANGUAGE plpgsql COST 10000 AS $$
BEGIN
    RAISE feature_not_supported USING MESSAGE = 'attached leases need the extension "lease"',
        DETAIL = 'The functions of lease-hosted-plain.sql have no background worker that could renew a lease.',
        HINT = 'Use "leasectl run" or a client library, or call lease_renew() from a second connection.';
END $$;

-- Always returns false, because no lease can be attached.
CREATE OR REPLACE FUNCTION lease_detach(name text, owner text) RETURNS boolean
LANGUAGE plpgsql COST 10000 SECURITY DEFINER SET search_path = lease_internal, pg_temp AS $$
BEGIN
    PERFORM checked_text(name, 'name'), checked_text(owner, 'owner'), require_read_write('lease_detach');
    RETURN false;
END $$;
