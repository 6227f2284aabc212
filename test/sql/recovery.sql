-- The recovery period. ALTER SEQUENCE .. RESTART resets dist_lock_recovery as a recovery does. With a setting of one day, the
-- period that follows lasts longer than this test. server/recovery/015_recovery has crashes, promotions and backups.
CREATE EXTENSION lease;
SET client_min_messages = error;
SELECT lease_try('held', 'me', '1 h'), lease_try('mine', 'me', '1 h'), lease_try('broken', 'me', '1 h'), lease_recovery_end();
SELECT lease_token('held', 'me') AS token \gset
SELECT context, vartype, unit, min_val, max_val, boot_val FROM pg_settings WHERE name = 'lease.recovery_grace';

-- Without the setting there is no period, and the tokens are advanced.
ALTER SEQUENCE dist_lock_recovery RESTART;
ALTER SEQUENCE dist_lock_token RESTART WITH 1000;
SELECT lease_recovery_end(), lease_try('off', 'me', '1 h'), lease_token('off', 'me') > :token AS higher;
TABLE lease_recovery;

-- With the setting, nobody gets a lease, not even the owner in the row. All else works.
SET lease.recovery_grace = '1 d';
ALTER SEQUENCE dist_lock_recovery RESTART;
SELECT lease_recovery_end() BETWEEN now() + '1 h' AND now() + '1 d' AS until_tomorrow;
SET ROLE pg_signal_backend;
SELECT ends_at = lease_recovery_end() AS "for any role", remaining BETWEEN '1 h' AND '1 d' AS remaining FROM lease_recovery;
RESET ROLE;
SELECT lease_try('new', 'me', '1 h'), lease_try('held', 'me', '1 h'), lease_try('held', 'you', '1 h'), lease_try_any('{new,held}', 'me', '1 h');
CALL lease_acquire('new', 'me', '1 h', '0');
CALL lease_acquire('held', 'me', '1 h', '10 ms');
SELECT lease_try_all('{new,held}', 'me', '1 h'), lease_hand_over('held', 'me', 'you'), lease_hand_over('held', 'me');
SELECT lease_try_each('{new,held}', '{me,me}', '{1 h,1 h}');
CALL lease_acquire_all('{new,held}', 'me', '1 h', '10 ms');
SELECT lease_renew('held', 'me', '1 h'), lease_renew_all('{held,mine}', 'me', '1 h'), lease_token('held', 'me') = :token AS same_token, lease_fence('held', :token);
SELECT lease_release('mine', 'me'), lease_break('broken'), lease_try('mine', 'me', '1 h'), lease_try('broken', 'you', '1 h');
CALL lease_watch('mine', 0);
SELECT lease_recovery_end() > now() AS waits;
BEGIN;
SELECT lease_try('new', 'me', '1 h');
ROLLBACK;
\c -
SET client_min_messages = error;
SELECT lease_try('new', 'me', '1 h'), lease_recovery_end() > now() AS waits;

-- The next period is as long as the longest one that was set, until an administrator resets it.
ALTER SEQUENCE dist_lock_recovery RESTART;
SELECT lease_try('new', 'me', '1 h'), lease_recovery_end() > now() AS waits;
ALTER SEQUENCE dist_lock_grace RESTART;
ALTER SEQUENCE dist_lock_recovery RESTART;
SELECT lease_try('new', 'me', '1 h'), lease_recovery_end();

-- Only superusers set it.
CREATE ROLE regress_lease_user;
SET ROLE regress_lease_user;
SET lease.recovery_grace = 0;
SELECT lease_recovery_end();
RESET ROLE;
DROP ROLE regress_lease_user;

-- The recovery sequences must be as the extension makes them.
ALTER SEQUENCE dist_lock_recovery SET LOGGED;
SELECT lease_try('new', 'me', '1 h');
ALTER SEQUENCE dist_lock_recovery SET UNLOGGED;
ALTER SEQUENCE dist_lock_grace SET UNLOGGED;
SELECT lease_try('new', 'me', '1 h');
ALTER SEQUENCE dist_lock_grace SET LOGGED;
ALTER EXTENSION lease DROP SEQUENCE dist_lock_grace;
SELECT lease_try('new', 'me', '1 h');
ALTER EXTENSION lease ADD SEQUENCE dist_lock_grace;
SELECT lease_try('new', 'me', '1 h');
DROP EXTENSION lease;

-- The objects of version 1.0 have no recovery sequences, and a sequence of this name is not one. After an update, open sessions
-- use the recovery sequences.
CREATE EXTENSION lease VERSION '1.0';
CREATE SEQUENCE dist_lock_recovery;
SET lease.recovery_grace = '1 d';
SELECT lease_try('job', 'me', '1 h'), lease_renew('job', 'me', '1 h'), lease_release('job', 'me');
DROP SEQUENCE dist_lock_recovery;
ALTER EXTENSION lease UPDATE;
SELECT lease_try('job', 'me', '1 h');
SELECT last_value = 86400000000 AS raised FROM dist_lock_grace;
ALTER SEQUENCE dist_lock_recovery RESTART;
SELECT lease_try('new', 'me', '1 h');
DROP EXTENSION lease;
