# An asynchronous standby is promoted, and an older backup or copy is put in place of the server. Each has forgotten
# grants. With lease.recovery_grace, no lease is granted until all forgotten tenures have ended. With and without it, no
# token is issued twice.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Examples;
use Lease::Session;
use PostgreSQL::Test::RecursiveCopy;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep time);

my $grace = 3;
my ($on_setting) = examples('failover/postgresql.conf');
is($on_setting =~ s/'30 s'/'$grace s'/, 1, 'the example turns the setting on');
my ($forgotten) = examples('failover/advance.sql');
my $primary = Lease::Node::make('primary', streaming => 1, wal_retrieve_retry_interval => '100ms', 'lease.failover_grace' => 0);

sub token_of
{
	my ($session, $name, $owner, $ttl) = @_;
	return $session->must(sprintf q{SELECT lease_token('%s', '%s') WHERE lease_try('%1$s', '%2$s', '%s')}, $name, $owner, $ttl // '1 h');
}

# Grants many leases, and returns the highest token.
sub many { my ($session, $ttl) = @_; return $session->must("SELECT max(lease_token('many ' || i, 'me')) FROM generate_series(1, 100) i WHERE lease_try('many ' || i, 'me', '$ttl')") }

sub set
{
	my ($node, $setting) = @_;
	$node->append_conf('postgresql.conf', $setting);
	$node->reload;
	return;
}

# Checks what a server does that has taken over at `$since` and has forgotten a tenure with the token `$lost`.
sub takes_over
{
	my ($node, $session, $since, $lost, $test) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	is($session->must(q{SELECT lease_token('lost', 'me') IS NULL, lease_try('lost', 'you', '1 s'), lease_try('held', 'me', '1 h'), lease_renew('held', 'me', '1 h')}),
		't|f|f|t', "$test: no lease is granted, and a holder continues");
	my $next = $session->must(q{CALL lease_acquire('lost', 'you', '1 s')});
	cmp_ok(time - $since, '>=', $grace, "$test: until the forgotten tenures have ended");
	cmp_ok($next, '>', $lost, "$test: the next token is higher");
	return;
}

# The setting is off. The standby has replayed CREATE EXTENSION, and no checkpoint since.
$primary->safe_psql('postgres', 'DROP EXTENSION lease');
$primary->backup('before');
$primary->safe_psql('postgres', 'CREATE EXTENSION lease');

sub standby
{
	my ($name) = @_;
	my $standby = PostgreSQL::Test::Cluster->new($name);
	$standby->init_from_backup($primary, 'before', has_streaming => 1);
	$standby->start;
	return $standby;
}

# Ends the replication, so that the standby misses what follows.
sub cut_off
{
	my ($standby) = @_;
	$primary->wait_for_catchup($standby, 'replay', $primary->lsn('insert'));
	$standby->append_conf('postgresql.conf', "primary_conninfo = ''");
	$standby->reload;
	$primary->poll_query_until('postgres', sprintf q{SELECT count(*) = 0 FROM pg_stat_replication WHERE application_name = '%s'}, $standby->name) or die 'it still follows';
	return;
}

my $on_primary = Lease::Session->connect($primary);
my ($off, $on) = map { standby($_) } 'off', 'on';
token_of($on_primary, 'held', 'me');
cut_off($off);
my $lost = many($on_primary, '1 h');
my $on_standby = Lease::Session->connect($off);
is($on_standby->must(q{SELECT lease_token('held', 'me') IS NOT NULL, lease_recovery_end() IS NULL}), 't|t', 'a standby has no recovery period');
$off->promote;
is($on_standby->must(q{SELECT lease_recovery_end() IS NULL}), 't', 'off: no recovery period after a promotion');
cmp_ok(token_of($on_standby, 'next', 'me'), '>', $lost, 'off: the next token is higher than the lost ones');
$off->stop;

# The setting is on. A session of the standby lives through the promotion.
set($_, $on_setting) for $primary, $on;
token_of($on_primary, 'first', 'me', '1 s');
cut_off($on);
$on_standby = Lease::Session->connect($on);
$on_standby->must(q{SELECT lease_token('held', 'me')});
many($on_primary, "$grace s");
$lost = token_of($on_primary, 'lost', 'me', "$grace s");
$primary->stop('immediate');
my $since = time;
$on->promote;
takes_over($on, $on_standby, $since, $lost, 'promotion');
$on->stop;

# An older backup, which began before the setting was on. The configuration has it.
my $backup = PostgreSQL::Test::Cluster->new('backup');
$primary->start;
$on_primary = Lease::Session->connect($primary);
$on_primary->must(q{CALL lease_acquire('held', 'me', '1 h')});
set($primary, 'lease.recovery_grace = 0');
$primary->safe_psql('postgres', 'ALTER SEQUENCE dist_lock_grace RESTART');
$primary->backup('older');
$lost = token_of($on_primary, 'lost', 'me', "$grace s");
$primary->stop;
$backup->init_from_backup($primary, 'older');
$backup->append_conf('postgresql.conf', $on_setting);
$since = time;
$backup->start;
takes_over($backup, Lease::Session->connect($backup), $since, $lost, 'older backup');

# A copy of a stopped server looks like a planned restart. So there is no recovery period until an administrator tells
# the server. The tokens are advanced.
sub lose_tokens_by_cold_copy
{
	my ($node) = @_;
	$node->stop;
	my $copy = $node->basedir . '/copy';
	PostgreSQL::Test::RecursiveCopy::copypath($node->data_dir, $copy);
	$node->start;
	$node->poll_query_until('postgres', 'SELECT lease_recovery_end() IS NULL') or die 'the period does not end';
	$lost = many(Lease::Session->connect($node), '1 s');
	$node->stop;
	system_or_bail('rm', '-rf', $node->data_dir);
	system_or_bail('mv', $copy, $node->data_dir);
	chmod 0700, $node->data_dir;
	$node->start;
	return Lease::Session->connect($node);
}

# If the sequence is ahead of the clock, only the administrator's statement skips the lost tokens.
$off->start;
$off->safe_psql('postgres', q{SELECT setval('dist_lock_token', 2 * last_value) FROM dist_lock_token});
my $session = lose_tokens_by_cold_copy($off);
$off->safe_psql('postgres', $forgotten);
cmp_ok(token_of($session, 'ahead', 'me'), '>', $lost, 'copy with tokens ahead of the clock: the next token is higher');
$off->stop;

$session = lose_tokens_by_cold_copy($backup);
cmp_ok(token_of($session, 'next', 'me', '1 s'), '>', $lost, 'copy of a stopped server: the next token is higher');
$backup->safe_psql('postgres', $forgotten);
is($session->must(q{SELECT lease_recovery_end() > now(), lease_try('lost', 'you', '1 s')}), 't|f', 'the documented statement begins a recovery period');
$session = lose_tokens_by_cold_copy($backup);
cmp_ok(token_of($session, 'lost', 'you', '1 s'), '>', $lost, 'copy from a recovery period: the next token is higher');

# A database that is made from another one has its recovery sequences. So it grants leases, and its next tokens are higher.
$session->quit;
$lost = $backup->safe_psql('postgres', 'SELECT max(token) FROM dist_lock');
$backup->safe_psql('template1', 'CREATE DATABASE made TEMPLATE postgres');
$session = Lease::Session->connect($backup, database => 'made');
cmp_ok(token_of($session, 'next 2', 'me', '1 s'), '>', $lost, 'CREATE DATABASE .. TEMPLATE: the next token is higher');

# A session that has used the objects of version 1.0 uses the recovery sequences after an update.
$session->must(q{DROP EXTENSION lease; CREATE EXTENSION lease VERSION '1.0'});
my $open = Lease::Session->connect($backup, database => 'made');
$open->must(q{SELECT 1/lease_try('job', 'me', '1 h')::int});
$session->must('ALTER EXTENSION lease UPDATE');
$open->must(q{SELECT 1/lease_renew('job', 'me', '1 s')::int});
is($session->must('SELECT last_value FROM dist_lock_grace'), $grace * 1000000, 'an open session uses the recovery sequences after an update');

Lease::Node::unhurt($_) for $primary, $off, $on, $backup;
$backup->stop;
done_testing();
