# Lease functions as a script creates them on a server without the extension. These lock no row: they check a lease and
# then write it, as on a server whose row locks do nothing. So two sessions can take the same lease.
package Lease::Unlocked;

use strict;
use warnings;

# create($node, $database, $schema)
sub create
{
	my ($node, $database, $schema) = @_;
	return $node->safe_psql($database, "CREATE SCHEMA IF NOT EXISTS $schema; SET search_path = $schema;" . <<'SQL');
CREATE TABLE dist_lock (name text PRIMARY KEY, owner text, expiry timestamptz, token bigint);
CREATE SEQUENCE dist_lock_token;

CREATE FUNCTION lease_token(name text, owner text) RETURNS bigint LANGUAGE sql SET search_path FROM CURRENT AS $$
	SELECT d.token FROM dist_lock d WHERE d.name = $1 AND d.owner = $2 AND d.expiry > clock_timestamp();
$$;

CREATE FUNCTION lease_try(name text, owner text, ttl interval) RETURNS boolean LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
DECLARE
	held text := (SELECT d.owner FROM dist_lock d WHERE d.name = $1 AND d.expiry > clock_timestamp());
BEGIN
	IF held <> $2 THEN
		RETURN false;
	END IF;
	INSERT INTO dist_lock AS d VALUES ($1, $2, clock_timestamp() + $3, nextval('dist_lock_token')) ON CONFLICT ON CONSTRAINT dist_lock_pkey
		DO UPDATE SET owner = $2, expiry = EXCLUDED.expiry, token = CASE WHEN held IS NULL THEN EXCLUDED.token ELSE d.token END;
	RETURN true;
END $$;

CREATE FUNCTION lease_renew(name text, owner text, ttl interval, token bigint DEFAULT NULL) RETURNS boolean LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
	UPDATE dist_lock d SET expiry = clock_timestamp() + $3 WHERE d.name = $1 AND lease_token($1, $2) = coalesce($4, d.token);
	RETURN found;
END $$;

CREATE FUNCTION lease_release(name text, owner text, keep interval DEFAULT NULL, token bigint DEFAULT NULL) RETURNS boolean LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
	UPDATE dist_lock d SET owner = NULL, expiry = NULL WHERE d.name = $1 AND lease_token($1, $2) = coalesce($4, d.token);
	RETURN found;
END $$;

CREATE FUNCTION lease_fence(name text, token bigint) RETURNS void LANGUAGE plpgsql SET search_path FROM CURRENT AS $$
BEGIN
	IF NOT EXISTS (SELECT FROM dist_lock d WHERE d.name = $1 AND d.token = $2 AND d.expiry > clock_timestamp()) THEN
		RAISE EXCEPTION 'lease "%" is lost', $1 USING ERRCODE = 'LEASE';
	END IF;
END $$;
SQL
}

1;
