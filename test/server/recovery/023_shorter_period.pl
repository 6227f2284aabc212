# Lowering failover_grace shortens the current period in both forms, also for open sessions and waiters.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Examples;
use Lease::Node;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my @forms = qw(extension hosted);
my $node = Lease::Node::with_both_forms('first', streaming => 1, max_connections => 40);
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');

sub session { my ($form, @options) = @_; return Lease::Session->connect($node, database => $form, user => 'app', @options) }

sub set_grace
{
	my ($length) = @_;
	$node->safe_psql('hosted', "CALL lease_internal.configure('failover_grace', '$length')");
	my $open = session('extension');
	my $loaded_at = $open->must('SELECT pg_conf_load_time()');
	$node->append_conf('postgresql.conf', "lease.failover_grace = '$length'");
	$node->reload;
	return eventually($open, "SELECT pg_conf_load_time() > '$loaded_at'") || BAIL_OUT('the server does not reload');
}

sub switch_over
{
	my ($name) = @_;
	my $standby = Lease::Node::standby_of($node, $name);
	$node->stop;
	$node = $standby;
	return $node->promote;
}

set_grace('10 min');
switch_over('second');
my %open = map { $_ => session($_) } @forms;
my %end = map { $_ => $open{$_}->must('SELECT lease_recovery_end()') } @forms;
is($open{$_}->must(q{SELECT lease_try('open', 'me', '1 h')}), 'f', "$_: a switchover starts a period") for @forms;

for my $setting (qw(failover_grace recovery_grace))
{
	for my $call (q{lease_try('option', 'me', '1 h')}, 'lease_recovery_end()', q{lease_hand_over('option', 'me', 'you')})
	{
		is(session('extension', "lease.$setting" => 0)->query("SELECT $call"), '42501', "naming $setting in the connection options fails $call");
	}
	is(session('hosted', "lease.$setting" => 0)->must(q{SELECT lease_try('option', 'me', '1 h')}), 'f', 'and does not affect the hosted script');
}

for my $case ([ '5 min', '-5 min' ], [ '1 h', '50 min' ], [ '9 min', '-1 min' ])
{
	my ($length, $shift) = @$case;
	set_grace($length);
	# The postmaster signals one session after the other.
	ok(eventually($open{$_}, "SELECT lease_recovery_end() = timestamptz '$end{$_}' + '$shift'"), "$_: $length counts from the promotion") for @forms;
}

my %waiters;
for my $form (@forms)
{
	$waiters{$form} = [ acquire(session($form), 'one', 'first', '1 ms'), acquire(session($form), 'one', 'second', '1 ms'),
		session($form)->send(q{CALL lease_acquire_all('{a,b}', 'third', '1 h')}) ];
	ok(eventually($open{$form}, q{SELECT count(*) = 3 FROM lease_waiters WHERE kind = 'acquire'}), "$form: three sessions wait");
}
set_grace('0');
for my $form (@forms)
{
	like($_->got, qr/\d/, "$form: a waiter gets its lease") for @{ $waiters{$form} };
	is($open{$form}->must(q{SELECT lease_try('open', 'me', '1 h'), lease_recovery_end()}), 't|', "$form: so does an open session");
}
$node->safe_psql('hosted', q{CALL lease_internal.configure('failover_grace', '10 min')});
is(session('hosted')->must(q{SELECT lease_try('new', 'me', '1 h')}), 't', 'the hosted script resumes no period that has ended');

subtest 'the steps of the manual' => sub {
	set_grace('8 s');
	switch_over('third');
	my $steps = examples('failover/switchover.sql') =~ s/^SELECT pg_sleep_for/CALL lease_acquire('skipped', 'me', '1 h');\n$&/mr;
	my ($end) = split /\n/, $node->safe_psql('extension', $steps);
	is($node->safe_psql('extension', "SELECT acquired_at < '$end' FROM leases WHERE name = 'skipped'"), 't', 'they end the period');
	ok($node->poll_query_until('extension', q{SELECT lease_try('after', 'me', '1 h') AND current_setting('lease.failover_grace') = '8s'}), 'and restore the setting');

	my $altered = q{SELECT array_agg(setting) FROM pg_file_settings WHERE name = 'lease.failover_grace' AND sourcefile ~ 'auto.conf'};
	is($node->safe_psql('extension', $altered), '', 'without overriding postgresql.conf');
	$node->safe_psql('extension', q{SELECT lease_recovery_end(); ALTER SYSTEM SET lease.failover_grace = '1s'; SELECT pg_reload_conf()});
	$node->poll_query_until('extension', q{SELECT current_setting('lease.failover_grace') = '1s'}) or BAIL_OUT('no reload');
	$node->safe_psql('extension', examples('failover/switchover.sql'));
	is($node->safe_psql('extension', $altered), '{1s}', 'they also restore a value from ALTER SYSTEM');

	$node->safe_psql('postgres', 'CREATE DATABASE other');
	$node->safe_psql('other', 'CREATE SCHEMA "My leases"; CREATE EXTENSION lease SCHEMA "My leases"');
	like($node->safe_psql('other', examples('failover/switchover.sql')), qr/granted again/, 'they find the extension outside the search path');
	$node->safe_psql('other', q{ALTER DATABASE other SET lease.failover_grace = '1s'});
	like(($node->psql('other', examples('failover/switchover.sql')))[2], qr/ALTER SYSTEM cannot lower it/, 'they refuse a setting of the database');

	$node->safe_psql('extension', q{SELECT lease_recovery_end(); ALTER SYSTEM SET lease.failover_grace = 0; SELECT pg_reload_conf()});
	$node->poll_query_until('extension', q{SELECT current_setting('lease.failover_grace') = '0'}) or BAIL_OUT('no reload');
	like(($node->psql('extension', examples('failover/switchover.sql')))[2], qr/is already 0/, 'they report an earlier interruption');
	$node->safe_psql('extension', q{SELECT lease_recovery_end(); ALTER SYSTEM RESET lease.failover_grace});
};

$node->append_conf('postgresql.conf', "lease.failover_grace = '2 d'");
$node->restart;
is(session('extension')->must(q{SELECT lease_renew('after', 'nobody', '1 h'), current_setting('lease.failover_grace')}), 'f|30s', 'an invalid value leaves the default');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
