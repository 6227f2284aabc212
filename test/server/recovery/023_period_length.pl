# Changing failover_grace changes the current period in both forms, also for open sessions and waiters. It resumes no
# period that has ended.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Clock;
use Lease::Node;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my @forms = qw(extension hosted);
my $clock = Lease::Clock->new;
local $ENV{CHAOS_SHARED} = $clock->{file};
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
	my $standby = Lease::Clock::preloaded { Lease::Node::standby_of($node, $name) };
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

subtest 'a longer period' => sub {
	my $try = q{SELECT lease_try('longer', 'me', '1 h')};
	my %idle = map { $_ => session($_) } @forms;
	my %in_transaction = map { $_ => session($_) } @forms;
	is($idle{$_}->must($try) . $in_transaction{$_}->must("BEGIN; $try"), 'ff', "$_: sessions have planned their calls") for @forms;
	my $old_snapshot = session('hosted');
	$old_snapshot->must('BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT');
	set_grace('20 min');
	ok(eventually($_, q{SELECT current_setting('lease.failover_grace') = '20min'}), 'a session reloads') for $idle{extension}, $in_transaction{extension};
	$clock->advance(600);
	for my $form (@forms)
	{
		is($idle{$form}->must($try), 'f', "$form: an open session is refused after the old end");
		is($in_transaction{$form}->must("$try; ROLLBACK"), 'f', "$form: so is an open transaction");
	}
	is($old_snapshot->query($try), '40001', 'hosted: a snapshot that shows the old end is a serialization failure');
	is($old_snapshot->must("ROLLBACK; $try"), 'f', 'and its session follows afterwards');
};

subtest 'a setting of a role or database' => sub {
	$node->safe_psql('postgres', 'CREATE ROLE hasty LOGIN; ALTER ROLE hasty SET lease.failover_grace = 0');
	is(session('extension', user => 'hasty')->must('SELECT lease_recovery_end()'), '', 'a shorter one applies to its sessions');
	isnt(session('extension')->must('SELECT lease_recovery_end()'), '', 'but ends the period for no others');
	$node->safe_psql('postgres', q{ALTER DATABASE postgres SET lease.failover_grace = '1 h'});
};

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
isnt(session('postgres')->must('SELECT lease_recovery_end()'), '', 'a database with a longer setting keeps its period');
set_grace('1 h');
is(session($_)->must(q{SELECT lease_try('new', 'me', '1 h')}), 't', "$_: raising the setting resumes no period that has ended") for @forms;

$open{hosted}->must(q{SELECT lease_try('open', 'me', '1 h'), lease_recovery_end()}) for 1 .. 2;
is($open{hosted}->must(q{BEGIN; SELECT lease_recovery_end(); SELECT count(*) FROM pg_locks
	WHERE pid = pg_backend_pid() AND relation = 'lease_internal.timeline'::regclass; ROLLBACK}), "\n0",
	'hosted: a session that has outlasted the period no longer looks it up');

switch_over('third');
my $first_call = session('hosted');
$first_call->must(q{BEGIN; SELECT lease_try('first', 'me', '1 h')});
set_grace('3 h');
$first_call->must('COMMIT');
is(session('hosted')->must(q{SELECT remaining > '2 h' FROM lease_recovery}), 't', 'hosted: an uncommitted first call does not undo a longer period');

$node->append_conf('postgresql.conf', "lease.failover_grace = '2 d'");
$node->restart;
is(session('extension')->must(q{SELECT lease_renew('after', 'nobody', '1 h'), current_setting('lease.failover_grace')}), 'f|30s', 'an invalid value leaves the default');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
