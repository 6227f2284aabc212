-- lease_try_each and lease_release_each do the calls of several owners, and answer each of them.
CREATE EXTENSION lease;
\set VERBOSITY terse
-- Tries the leases, and shows 1 for each token. Keeps the tokens in the table `answers`.
CREATE TABLE answers (name text, token bigint);
GRANT ALL ON answers TO PUBLIC;
CREATE FUNCTION tries(names text[], owners text[], ttls interval[]) RETURNS integer[] BEGIN ATOMIC
    DELETE FROM answers;
    WITH given AS (INSERT INTO answers SELECT * FROM unnest(names, lease_try_each(names, owners, ttls)) RETURNING token)
    SELECT array_agg(sign(token)::integer) FROM given;
END;
CREATE VIEW rows AS
    SELECT name, owner, state, ttl, d.grants, d.takeovers, d.last_owner, d.last_end, d.granted_to = current_user AS own_role,
           d.expiry = d.renewed_at + ttl AS lasts_ttl, d.token IN (SELECT token FROM answers AS a WHERE a.name = d.name) AS answered
      FROM dist_lock AS d JOIN (SELECT name, state FROM leases) AS l USING (name) ORDER BY name;

-- Each state of a lease gets the answer of lease_try.
SELECT lease_try('held', 'x', '1 h'), lease_try('own', 'd', '1 h'), lease_try('expired', 'x', '1 us'),
       lease_try('released', 'x', '1 h'), lease_release('released', 'x'), lease_try('cooling', 'x', '1 h'), lease_release('cooling', 'x', '1 h');
CREATE TABLE before AS SELECT name, token FROM dist_lock;
SELECT tries('{new,released,held,own,expired,cooling,days}', '{a,b,c,d,e,f,g}', '{2 h,3 h,4 h,5 h,6 h,7 h,2 days}');
TABLE rows;
SELECT name, sign(a.token - b.token) AS token_rises FROM answers AS a JOIN before AS b USING (name) WHERE a.token > 0 ORDER BY name;

-- Each state gets the answer of lease_release. A keep of 0 is allowed.
SELECT lease_release_each('{new,released,own,held,cooling,unknown}', '{a,b,d,c,x,a}', '{NULL,1 h,0,NULL,NULL,NULL}');
SELECT name, owner, state, last_owner, last_end FROM rows;
SELECT expiry - acquired_at AS kept FROM dist_lock WHERE name = 'released';

-- A repeated name gets the answers of calls in this order.
TRUNCATE dist_lock;
SELECT tries('{twice,twice,twice,late,late}', '{a,b,a,a,b}', '{1 h,2 h,3 h,0,4 h}');
SELECT name, count(DISTINCT token) AS tokens FROM answers WHERE token > 0 GROUP BY name ORDER BY name;
TABLE rows;
SELECT lease_release_each('{twice,twice,late,late}', '{a,a,a,b}', '{NULL,NULL,NULL,NULL}');
SELECT tries('{twice,twice,twice}', '{b,a,b}', '{1 h,2 h,3 h}');

-- One statement releases a lease, and grants it to the next owner.
SELECT lease_release_each('{twice}', '{b}', '{NULL}'), tries('{twice}', '{c}', '{1 h}');
TABLE rows;

-- A bad name, owner or time leaves its lease as it is, and costs no other lease its answer.
TRUNCATE dist_lock;
SELECT tries(ARRAY['first', '', NULL, repeat('n', 256), 'o', 'o', 'o', repeat('n', 255)],
             ARRAY['a', 'a', 'a', 'a', '', NULL, repeat('o', 256), repeat('o', 255)], array_fill(interval '1 h', '{8}'));
SELECT tries('{t,t,t,t,t,t,last}', '{a,a,a,a,a,a,a}', '{0,-1 s,1 mon,NULL,106751990 days,2562047788 h,1 h}');
SELECT tries('{t,other}', '{a,a}', '{2562047788 h,1 h}');
SELECT lease_release_each('{first,first,first,first,first,"",NULL,last}', '{a,a,a,"",NULL,a,a,a}',
                          '{-1 s,1 mon,106751990 days,NULL,NULL,NULL,NULL,NULL}');
SELECT left(name, 5) AS name, state FROM rows;

-- Bad arrays change nothing.
SELECT lease_try_each('{a,b}', '{a}', '{1 h,1 h}');
SELECT lease_try_each('{a,b}', '{a,b}', '{1 h,1 h,1 h}');
SELECT lease_try_each('{}', '{a}', '{}');
SELECT lease_try_each(NULL, '{a}', '{1 h}');
SELECT lease_try_each('{a}', NULL, '{1 h}');
SELECT lease_try_each('{a}', '{a}', NULL);
SELECT lease_try_each('{{a},{b}}', '{{a},{b}}', '{{1 h},{1 h}}');
SELECT lease_release_each('{first}', '{a}', '{}');
SELECT lease_release_each('{first}', '{a}', NULL);
SELECT lease_release_each('{first}', '{a}', '{{NULL}}');
\set VERBOSITY sqlstate
SELECT array_agg(i::text) AS many FROM generate_series(1, 200000) AS i \gset
SELECT lease_try_each(:'many', :'many', array_fill(interval '1 h', '{200000}'));
SELECT lease_release_each(:'many', :'many', array_fill(NULL::interval, '{200000}'));
\set VERBOSITY terse
SELECT count(*) FROM dist_lock;

-- The arrays may be empty, and may begin at any index. Names are compared byte by byte.
SELECT lease_try_each('{}', '{}', '{}'), lease_release_each('{}', '{}', '{}');
SELECT tries('[0:1]={p,P}', '[5:6]={a,b}', '[-1:0]={1 h,2 h}'), lease_release_each('[7:8]={p,P}', '[0:1]={a,b}', '[2:3]={NULL,1 h}');
SELECT name, state, ttl, last_owner FROM rows WHERE lower(name) = 'p';

-- Tokens rise after a purge and after a manual DELETE.
SELECT max(token) AS largest FROM dist_lock \gset
DELETE FROM dist_lock WHERE name = 'first';
SELECT lease_purge('0');
SELECT :largest < ALL (lease_try_each('{first,p}', '{a,a}', '{1 h,1 h}')) AS tokens_rise;

-- ROLLBACK undoes both calls, and a read-only transaction refuses them.
BEGIN;
SELECT lease_release_each('{first}', '{a}', '{NULL}'), tries('{undone}', '{a}', '{1 h}');
ROLLBACK;
SELECT name, state FROM rows WHERE name IN ('first', 'undone');
SET default_transaction_read_only = on;
SELECT lease_try_each('{first}', '{b}', '{1 h}');
SELECT lease_release_each('{}', '{}', '{}');
RESET default_transaction_read_only;

-- The columns, constraints and triggers of an administrator apply to each new row.
ALTER TABLE dist_lock ADD team text DEFAULT 'default', ADD remark text, ADD CONSTRAINT allowed CHECK (name <> 'forbidden');
CREATE FUNCTION meddle() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.remark := 'by the trigger';
    NEW.owner := CASE NEW.name WHEN 'changed' THEN 'thief' ELSE NEW.owner END;
    RETURN CASE WHEN NEW.name <> 'suppressed' THEN NEW END;
END $$;
CREATE TRIGGER meddle BEFORE INSERT ON dist_lock FOR EACH ROW EXECUTE FUNCTION meddle();
SELECT tries('{row 1,first,row 2}', '{a,a,a}', '{1 h,1 h,1 h}');
SELECT tries('{row 3,forbidden}', '{a,a}', '{1 h,1 h}');
SELECT tries('{row 4,changed}', '{a,a}', '{1 h,1 h}');
SELECT tries('{row 5,suppressed,row 6}', '{a,a,a}', '{1 h,1 h,1 h}'); -- extension only
DELETE FROM dist_lock WHERE name IN ('row 5', 'row 6'); -- extension only
SELECT name, team, remark FROM dist_lock WHERE name LIKE 'row %' ORDER BY name;
DROP TRIGGER meddle ON dist_lock;
DROP FUNCTION meddle;

-- Extension only: the setting
SET lease.max_ttl = '5 h';
SELECT tries('{long,short}', '{a,a}', '{6 h,5 h}'), lease_release_each('{first,short}', '{a,a}', '{6 h,5 h}');
RESET lease.max_ttl;

-- Another role can neither extend nor release the lease. The calls need the rights of lease_try and lease_release.
CREATE ROLE regress_lease_other;
SET ROLE regress_lease_other;
SELECT tries('{first,others}', '{a,a}', '{9 h,1 h}'), lease_release_each('{first}', '{a}', '{NULL}');
SELECT name, role FROM leases WHERE name = 'others';
RESET ROLE;
REVOKE EXECUTE ON FUNCTION lease_try, lease_release FROM PUBLIC;
SET ROLE regress_lease_other;
SELECT lease_try_each('{refused}', '{a}', '{1 h}');
SELECT lease_release_each('{others}', '{a}', '{NULL}');
RESET ROLE;
DROP ROLE regress_lease_other;

DROP VIEW rows;
DROP FUNCTION tries;
DROP TABLE answers, before;
DROP EXTENSION lease;
