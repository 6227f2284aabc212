# Crashes with and without lease.recovery_grace. No token is issued twice. With the setting on, grants do not wait for
# the disk. After a crash no lease is granted until all tenures have ended that the server may have forgotten.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep time);

# No process but a commit flushes soon. So a crash loses each asynchronous commit.
my $node = Lease::Node::make('crash', autovacuum => 'off', wal_writer_delay => '10s', wal_writer_flush_after => '100MB',
	checkpoint_timeout => '1h', restart_after_crash => 'on', max_prepared_transactions => 1, wal_level => 'replica', max_wal_senders => 1, wal_log_hints => 'on');

sub crash { $node->stop('immediate'); $node->start; return }

sub token_of
{
	my ($session, $name, $owner, $ttl) = @_;
	return $session->must(sprintf q{SELECT lease_token('%s', '%s') WHERE lease_try('%1$s', '%2$s', '%s')}, $name, $owner, $ttl // '1 h');
}

# Returns the seconds until the server grants leases, or an empty string.
sub wait_left { my ($session) = @_; return $session->must(q{SELECT extract(epoch FROM lease_recovery_end() - clock_timestamp())}) }

# The setting is off: the server forgets no grant, grants at once, and issues new tokens.
my $session = Lease::Session->connect($node);
my $token = token_of($session, 'job', 'me');
# These tokens are in no row, and the WAL has them nowhere but in its lost end.
my $highest = $session->must(q{SELECT max(nextval('dist_lock_token')) FROM generate_series(1, 1000)});
crash();
$session = Lease::Session->connect($node);
is(wait_left($session), '', 'off: no recovery period after a crash');
is(token_of($session, 'job', 'me'), $token, 'off: the owner still holds the lease');
cmp_ok(token_of($session, 'next', 'me'), '>', $highest, 'off: the next token is higher than the lost ones');

# The setting is on.
$node->append_conf('postgresql.conf', "lease.recovery_grace = '4 s'");
$node->reload;
$node->poll_query_until('postgres', q{SELECT current_setting('lease.recovery_grace', true) IS NOT NULL}) or die 'not reloaded';
$session = Lease::Session->connect($node);

# Returns whether the statement has waited for the disk.
sub waits_for_disk
{
	my ($statement) = @_;
	my $before = $session->must('SELECT pg_current_wal_insert_lsn()');
	$session->must($statement);
	return $session->must("SELECT pg_current_wal_flush_lsn() > '$before'");
}

my $wal_writer = Lease::Node::stop_wal_writer($node);
token_of($session, 'first', 'me', '1 s');
# The first read of a catalog page can write WAL, which makes that commit wait.
waits_for_disk(q{SELECT 1/lease_try('second', 'me', '1 s')::int});
is(waits_for_disk(q{SELECT 1/lease_try('short', 'me', '4 s')::int}), 'f', 'a grant does not wait for the disk');
is(waits_for_disk(q{SELECT 1/lease_renew('short', 'me', '4 s')::int}), 'f', 'neither does a renewal');
is(waits_for_disk(q{SELECT 1/lease_try('short', 'me', '4 s')::int}), 'f', 'nor an extension');
$session->must('CHECKPOINT');
is(waits_for_disk(q{SELECT 1/lease_try('short', 'me', '4 s')::int}), 'f', 'also if reading the row writes WAL for hint bits');
is(waits_for_disk(q{SELECT 1/lease_try('long', 'me', '4.1 s')::int}), 't', 'a grant for longer waits');
is(waits_for_disk(q{SELECT 1/lease_try('long', 'me', '1 h')::int}), 't', 'so does an extension');
is(waits_for_disk(q{SELECT 1/lease_renew('long', 'me', '1 s')::int}), 't', 'and a renewal that ends the tenure earlier');
is(waits_for_disk(q{SELECT 1/lease_try('long', 'me', '1 h')::int, 1/lease_release('long', 'me')::int, 1/lease_try('long', 'you', '1 s')::int}),
	't', 'and the first grant after a long tenure');
is(waits_for_disk(q{SELECT 1/lease_try('given', 'me', '4 s')::int, 1/lease_hand_over('given', 'me', 'you')::int}), 't', 'and a hand-over to a named owner');
is(waits_for_disk(q{BEGIN; SELECT 1/lease_try('mixed', 'me', '1 s')::int; CREATE TABLE work (i int); COMMIT}), 't', 'and a transaction that writes something else');
is(waits_for_disk(q{BEGIN; SAVEPOINT s; SELECT 1/lease_try('undone', 'me', '1 s')::int; ROLLBACK TO s; SELECT 1/lease_try('mixed', 'me', '1 s')::int; COMMIT}),
	't', 'and one that was rolled back to a savepoint');
is(waits_for_disk(q{BEGIN; SELECT 1/lease_try('prepared', 'me', '1 s')::int; PREPARE TRANSACTION 'p'}), 't', 'and a prepared one');
$session->must(q{COMMIT PREPARED 'p'});
is(waits_for_disk(q{SET synchronous_commit = off; BEGIN; SELECT 1/lease_try('mixed', 'me', '1 s')::int; INSERT INTO work VALUES (1); COMMIT; RESET synchronous_commit}),
	't', 'also with synchronous_commit = off');

$token = token_of($session, 'held', 'me', '4 s');
$highest = token_of($session, 'lost', 'me', '4 s');
cmp_ok($highest, '>', $token, 'tokens rise');
my $crashed = time;
Lease::Node::crash_backend($node, $wal_writer);    # a stopped process would delay the end of the server
crash();
$session = Lease::Session->connect($node);
is($session->must(q{SELECT count(*) FROM dist_lock WHERE name = 'lost'}), 0, 'the crash has undone the last grant');
my $left = wait_left($session);
ok($left > 0 && $left <= 4, 'the server tells when it grants leases again') or diag($left);
is($session->must(q{SELECT lease_try('lost', 'you', '1 s'), lease_try('new', 'you', '1 s'), lease_try_any('{a,b}', 'you', '1 s')}), 'f|f|', 'no lease is granted');
is($session->must(q{SELECT lease_try('job', 'me', '1 h'), lease_renew('job', 'me', '1 h'), lease_token('job', 'me') IS NULL}), 'f|t|f', 'an owner renews by lease_renew only');
my $acquirer = Lease::Session->connect($node);
$acquirer->send(q{CALL lease_acquire('lost', 'you', '1 s', '1 min')});
ok($acquirer->done(30), 'lease_acquire waits');
cmp_ok(time - $crashed, '>=', 4, 'until the lost tenure has ended');
cmp_ok($acquirer->got, '>', $highest, 'the next token is higher than the lost ones');
is(wait_left($session), '', 'the recovery period is over');
is($session->must(q{SELECT lease_try('new', 'you', '1 s')}), 't', 'the session grants leases, too');
my $log = slurp_file($node->logfile);
is(() = $log =~ /leases are granted again at 2/g, 1, 'the log has the start of the period once');
like($log, qr/DETAIL:  No lease can be acquired until then\. The server may have lost track of leases in a crash, failover or restore, and is waiting for them to expire/,
	'the log explains the period');
is(() = $log =~ /leases are granted again$/mg, 1, 'and its end');

# A trigger may write something that must be durable, also when it fires for a new row.
$session->must(q{CREATE FUNCTION note_work() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.work VALUES (2); RETURN NULL; END';
	CREATE TRIGGER noted AFTER INSERT OR UPDATE ON dist_lock FOR EACH ROW EXECUTE FUNCTION note_work()});
is(waits_for_disk(q{SELECT 1/lease_try('noted', 'me', '4 s')::int}), 't', 'a first grant with a trigger waits for the disk');
is(waits_for_disk(q{SELECT 1/lease_renew('noted', 'me', '1 s')::int}), 't', 'so does a renewal');
$session->must('DROP TRIGGER noted ON dist_lock');

# A synchronous standby that does not answer stops neither short leases nor the keeper.
my $attached = Lease::Session->connect($node);
$attached->must(q{SELECT 1/lease_try('attached', 'me', '2 s')::int, 1/lease_attach('attached', 'me')::int});
$node->append_conf('postgresql.conf', "synchronous_standby_names = 'nobody'");
$node->reload;
my $writes = 0;
$session->send('INSERT INTO work VALUES (3)') while $session->done(1) && $writes++ < 10000;
cmp_ok($writes, '<', 10000, 'other writes wait for the standby');
is($attached->must(q{SELECT lease_try('short', 'me', '1 s'), lease_renew('short', 'me', '1 s'), lease_release('short', 'me')}), 't|t|t', 'short leases do not wait for a standby');
sleep 3;
is($attached->must(q{SELECT lease_token('attached', 'me') IS NOT NULL}), 't', 'neither does the keeper');
$node->append_conf('postgresql.conf', "synchronous_standby_names = ''");
$node->reload;
$session->answer;

# The server restarts by itself after the death of a process. The period begins then, not at the start of the server,
# and not with the first call.
$highest = token_of($session, 'lost', 'me', '4 s');
$crashed = time;
Lease::Node::crash_backend($node, $session->{pid});
my $restarted = time;
sleep 1;
$session = Lease::Session->connect($node);
is($session->must(q{SELECT lease_try('lost', 'you', '1 s'), lease_try('unused', 'you', '1 s')}), 'f|f', 'no lease is granted after a killed process');
my $asked = time;
$left = wait_left($session);
# The server has read its clock between $asked and now. Each check uses the bound that a slow response cannot push over the limit.
cmp_ok($left, '>', 0, 'the period still lasts');
cmp_ok($asked + $left - $restarted, '<', 4.5, 'the period began with the restart, not with the first call a second later');
cmp_ok(time + $left - $crashed, '>', 4, 'the period lasts until the lost tenure has expired');

# A planned restart within the period does not end it. Other restarts begin none.
$node->restart;
$session = Lease::Session->connect($node);
is($session->must(q{SELECT lease_try('lost', 'you', '1 s')}), 'f', 'a planned restart does not end the period');
sleep $left;
cmp_ok(token_of($session, 'lost', 'you', '1 s'), '>', $highest, 'the next token is higher than the lost ones again');
$node->restart;
$session = Lease::Session->connect($node);
is(wait_left($session), '', 'no period after a planned restart');
is($session->must(q{SELECT lease_try('new', 'me', '1 s')}), 't', 'the server grants leases at once');

# Before August 2026, PostgreSQL could leave an empty page in an unlogged sequence after a promotion.
my $file = $node->data_dir . '/' . $session->must(q{SELECT pg_relation_filepath('dist_lock_recovery')});
$node->stop;
open my $page, '>', $file or die "$file: $!";
print $page "\0" x 8192;
close $page;
$node->start;
$session = Lease::Session->connect($node);
ok(wait_left($session) > 0, 'an empty page counts as a recovery');
is($session->must(q{SELECT lease_try('new', 'me', '1 s')}), 'f', 'also for grants');
is($session->must(q{SELECT last_value < 0 FROM dist_lock_recovery}), 't', 'and is repaired');

my @hurt = grep { /PANIC:|TRAP:/ } split /\n/, slurp_file($node->logfile);
is("@hurt", '', 'no server process came to harm');
$node->stop;
done_testing();
