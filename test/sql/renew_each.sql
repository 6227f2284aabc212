-- lease_renew_each renews leases with their own owners, ttls and tokens, and answers for each of them.
CREATE EXTENSION lease;
\set VERBOSITY sqlstate

SELECT lease_try('z', 'a', '1 h'), lease_try('y', 'b', '1 h'), lease_try('x', 'c', '1 h'), lease_try('expired', 'a', '1 us');
SELECT lease_renew_each('{z,y,x,x,expired,unknown}', '{a,b,c,a,a,a}', '{2 h,3 h,4 h,4 h,4 h,4 h}',
                        ARRAY[lease_token('z', 'a'), NULL, 1, NULL, NULL, NULL]);
SELECT name, ttl, expiry = renewed_at + ttl AS expiry FROM dist_lock ORDER BY name;
SELECT lease_renew_each('{z,z}', '{a,a}', '{2 h,2 h}', '{NULL,NULL}') AS twice, lease_renew_each('{}', '{}', '{}', '{}') AS empty;

-- A refused ttl leaves its lease as it is, and costs no other lease.
SELECT lease_renew_each('{z,z,z,z,y}', '{a,a,a,a,b}', '{0,1 mon,NULL,106751990 days,5 h}', '{NULL,NULL,NULL,NULL,NULL}');

-- Extension only: the setting
SET lease.max_ttl = '5 h';
\set VERBOSITY default
SELECT lease_renew_each('{z,y}', '{a,b}', '{6 h,5 h}', '{NULL,NULL}');
\set VERBOSITY sqlstate
RESET lease.max_ttl;

-- Other invalid arguments renew nothing.
SELECT lease_renew_each('{z,y}', '{a}', '{9 h,9 h}', '{NULL,NULL}');
SELECT lease_renew_each('{z,y}', '{a,b}', '{9 h}', '{NULL,NULL}');
SELECT lease_renew_each('{z,y}', '{a,b}', '{9 h,9 h}', '{NULL}');
SELECT lease_renew_each('{z,""}', '{a,b}', '{9 h,9 h}', '{NULL,NULL}');
SELECT lease_renew_each('{z,y}', '{a,NULL}', '{9 h,9 h}', '{NULL,NULL}');
SELECT lease_renew_each('{z,y}', '{a,b}', '{9 h,9 h}', NULL);
SELECT name, ttl FROM dist_lock WHERE name IN ('y', 'z') ORDER BY name;

-- Extension only: the new functions need the rights of lease_renew and lease_release.
CREATE ROLE regress_lease_other;
SET ROLE regress_lease_other;
SELECT lease_renew_each('{z}', '{a}', '{1 h}', '{NULL}') AS of_another_role;
RESET ROLE;
REVOKE EXECUTE ON FUNCTION lease_renew, lease_release FROM PUBLIC;
SET ROLE regress_lease_other;
SELECT lease_renew_each('{z}', '{a}', '{1 h}', '{NULL}');
SELECT lease_release_nowait('z', 'a');
RESET ROLE;
DROP ROLE regress_lease_other;

DROP EXTENSION lease;
