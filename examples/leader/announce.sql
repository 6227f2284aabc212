-- Each node that can lead. Replace 'node-a' with a random owner.
-- In one transaction, followers never see a leader without an address. Renew as usual after the commit.
-- With the hosted script, leave out BEGIN and COMMIT, because a transaction cannot join the queue, and let followers
-- reread the note until it is not NULL. Behind a transaction pooler, call lease_poll in a loop instead of lease_acquire.
BEGIN;
CALL lease_acquire('leader', 'node-a', '10 s');
SELECT lease_set_note('leader', 'node-a', '10.0.0.7:8080');
COMMIT;
