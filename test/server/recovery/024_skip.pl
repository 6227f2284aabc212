# lease_skip_recovery() ends the current period of failover_grace in both forms, and no other period.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my @forms = qw(extension hosted);
my $node = Lease::Node::with_both_forms('first', streaming => 1, max_connections => 40, 'lease.failover_grace' => '10 min');
$node->safe_psql('hosted', q{CALL lease_internal.configure('failover_grace', '10 min')});
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN; CREATE ROLE operator LOGIN; CREATE DATABASE other_hosted TEMPLATE hosted');
$node->safe_psql('postgres', q{ALTER DATABASE postgres SET lease.failover_grace = '1 h'});
$node->safe_psql($_, 'SELECT lease_recovery_end(); GRANT EXECUTE ON FUNCTION lease_skip_recovery TO operator') for @forms, 'other_hosted';

my $skip = 'SELECT lease_skip_recovery()';
my $count = 0;

sub session { my ($database, $user) = @_; return Lease::Session->connect($node, database => $database, user => $user // 'app') }
sub skips { my ($form) = @_; return session($form, 'operator')->query($skip) }
sub grants { my ($session) = @_; return $session->must(sprintf q{SELECT lease_try('job %d', 'me', '1 h')}, ++$count) eq 't' }

sub switch_over_to
{
	my ($standby) = @_;
	$node->stop;
	Lease::Node::unhurt($node);
	$node = $standby;
	return $node->promote;
}

is(skips($_), 'f', "$_: there is nothing to skip before a promotion") for @forms;
my $standby = Lease::Node::standby_of($node, 'second');
is(Lease::Session->connect($standby, database => $_, user => 'operator')->query($skip), '25006', "$_: a standby refuses the call") for @forms;
switch_over_to($standby);
my $early_standby = Lease::Node::standby_of($node, 'early');

for my $form (@forms)
{
	my ($open, $in_transaction) = (session($form), session($form));
	is($open->query($skip), '42501', "$form: the call needs a GRANT");
	is(session($form, 'operator')->query("BEGIN READ ONLY; $skip"), '25006', "$form: a read-only transaction refuses it");
	$in_transaction->must('BEGIN');
	ok(!grants($in_transaction) && !grants($open), "$form: the period is still in force");
	my @waiters = (acquire(session($form), 'one', 'first', '1 ms'), acquire(session($form), 'one', 'second', '1 ms'),
		session($form)->send(q{CALL lease_acquire_all('{a,b}', 'third', '1 h')}));
	ok(eventually($open, q{SELECT count(*) = 3 FROM lease_waiters WHERE kind = 'acquire'}), "$form: three sessions wait");

	my $log_start = -s $node->logfile;
	is(skips($form), 't', "$form: the call skips the period");
	is(skips($form), 'f', "$form: a second call finds none");
	is(scalar(() = slurp_file($node->logfile, $log_start) =~ /LOG: +recovery period of leases was skipped by role "operator"\n.*DETAIL: +It would have ended at \d/g),
		1, "$form: the log has one entry");
	like($_->got, qr/\d/, "$form: a waiter gets its lease") for @waiters;
	ok(grants($open), "$form: so does an open session");
	ok(grants($in_transaction), "$form: an open transaction");
	ok(grants(session($form)), "$form: and a new session");
	is($open->must('SELECT count(*) FROM lease_recovery'), 0, "$form: the view shows no period");
	$in_transaction->must('COMMIT');
}
ok(grants(session('postgres')), 'the extension has skipped it in all databases, whatever their settings');
ok(!grants(session('other_hosted')), 'the hosted script only in its own');
is($node->safe_psql('extension', q{SELECT current_setting('lease.failover_grace') FROM lease_recovery_end()})
	  . $node->safe_psql('hosted', 'SELECT lease_internal.failover_grace()'), '10min00:10:00', 'the settings are unchanged');
$node->safe_psql('hosted', q{CALL lease_internal.configure('failover_grace', '1 h')});
ok(grants(session('hosted')), 'a longer setting does not resume the period');

subtest 'later promotions' => sub {
	my $late_standby = Lease::Node::standby_of($node, 'late');
	$node->wait_for_catchup($early_standby, 'replay', $node->lsn('flush'));
	switch_over_to($early_standby);
	ok(!grants(session($_)), "$_: a standby that has followed the skip has its period") for @forms;
	switch_over_to($late_standby);
	ok(!grants(session($_)), "$_: so has a copy that was made afterwards") for @forms;
	is(skips($_), 't', "$_: which can be skipped too") for @forms;
};

subtest 'the same server, with recovery_grace' => sub {
	$node->safe_psql('extension', q{ALTER DATABASE extension SET lease.recovery_grace = '5 min'});
	$node->safe_psql('hosted', q{CALL lease_internal.configure('recovery_grace', '5 min')});
	$node->stop;
	$node->set_standby_mode;
	$node->start;
	$node->promote;
	for my $form (@forms)
	{
		is(skips($form) . skips($form), 'tf', "$form: the next promotion has a new period to skip");
		ok(!grants(session($form)), "$form: that of recovery_grace stays");
		is(session($form)->must(q{SELECT remaining BETWEEN '3 min' AND '5 min 1 s' FROM lease_recovery}), 't', "$form: with its own end");
	}
};

Lease::Node::unhurt($node);
$node->stop;
done_testing();
