# With default settings, the promotion of a lagging standby gives no lease a second holder, in either form.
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
my $old = Lease::Node::with_both_forms('old', streaming => 1);
$old->safe_psql('postgres', 'CREATE ROLE app LOGIN');
my $new = Lease::Node::standby_of($old, 'new');

sub session
{
	my ($node, $form) = @_;
	return Lease::Session->connect($node, database => $form, user => 'app');
}

session($old, $_)->must(q{SELECT lease_try('known', 'holder', '30 s')}) for @forms;
$old->wait_for_catchup($new, 'replay', $old->lsn('insert'));
# These sessions have planned their calls on the standby, and outlive the promotion.
my %survivor = map { $_ => session($new, $_) } @forms;
is($survivor{$_}->must('SELECT lease_recovery_end()'), '', "$_: a standby has no period") for @forms;
Lease::Node::cut_off($old, $new);
my %expiry;
for my $form (@forms)
{
	session($old, $form)->must(q{SELECT lease_try('lost', 'holder', '30 s')});
	$expiry{$form} = $old->safe_psql($form, q{SELECT expiry FROM leases WHERE name = 'lost'});
}
$old->stop('immediate');
my $before = $new->safe_psql('postgres', 'SELECT now()');
$new->promote;

my %attempts = (
	q{lease_try('lost', 'rival', '30 s')} => 'f',
	q{lease_try('known', 'holder', '30 s')} => 'f',
	q{lease_try_any('{lost,other}', 'rival', '30 s')} => '',
	q{lease_try_all('{lost,other}', 'rival', '30 s')} => '',
	q{lease_try_each('{lost,other}', '{rival,rival}', '{30 s,30 s}')} => '{0,0}',
	q{token, lease_release('lost', 'rival') FROM lease_poll('lost', 'rival', '30 s')} => '|f',
	q{tokens, lease_release('lost', 'rival') FROM lease_poll_all('{lost}', 'rival', '30 s')} => '|f',
	q{lease_try_once('lost', 'rival', '30 s', 'key')} => '',
	q{lease_try_once_per('lost', 'rival', '30 s', '1 h')} => '');
my %end;
for my $form (@forms)
{
	my $app = session($new, $form);
	is($app->must(q{BEGIN; SELECT lease_try('lost', 'rival', '30 s'); ROLLBACK}), 'f', "$form: the first call is refused");
	$end{$form} = $app->must('SELECT lease_recovery_end()');
	is($app->must("SELECT '$end{$form}'::timestamptz - interval '30 s' BETWEEN '$before' AND now() + '1 s'"), 't', "$form: the period lasts 30 s");
	for my $call (sort keys %attempts)
	{
		is($app->must("SELECT $call"), $attempts{$call}, "$form: $call is refused");
		is_deeply($app->answer->{notices}, ["NOTICE: leases are granted again at $end{$form}"], 'with one notice');
	}
	is($survivor{$form}->must(q{SELECT lease_recovery_end(), lease_try('lost', 'rival', '30 s')}), "$end{$form}|f", "$form: a session from the standby is refused too");
	is($app->must(q{SELECT lease_renew('known', 'holder', '1 h')}), 't', "$form: a holder that the server knows renews");
}
is(scalar(() = slurp_file($new->logfile) =~ /leases are granted again/g), 1, 'only the extension logs the period, and only once');

sub continues
{
	my ($event) = @_;
	is(session($new, $_)->must(q{SELECT lease_try('lost', 'rival', '30 s'), lease_recovery_end()}), "f|$end{$_}", "$_: the period continues after $event") for @forms;
	return;
}

is($new->safe_psql($_, q{SET lease.failover_grace = 0; SELECT lease_try('lost', 'rival', '30 s')}), 'f', "$_: even a superuser's SET does not end the period") for @forms;
$new->restart;
# The extension now counts from the beginning of the promotion, which may be a second earlier than its end.
my $restarted_end = $new->safe_psql('extension', 'SELECT lease_recovery_end()');
is($new->safe_psql('extension', "SELECT '$restarted_end' BETWEEN timestamptz '$before' + '30 s' AND '$end{extension}'"), 't', 'a restart starts no new period');
$end{extension} = $restarted_end;
continues('a restart');
$new->stop('immediate');
$new->start;
continues('a crash');

# Unlike recovery_grace, the setting leaves commits as they are.
$new->append_conf('postgresql.conf', "synchronous_standby_names = 'absent'");
$new->restart;
for my $form (@forms)
{
	my $holder = session($new, $form)->send(q{SELECT lease_renew('known', 'holder', '29 s')});
	ok($new->poll_query_until('postgres', "SELECT wait_event = 'SyncRep' FROM pg_stat_activity WHERE pid = $holder->{pid}"), "$form: a renewal waits for a synchronous standby");
}
$new->append_conf('postgresql.conf', "synchronous_standby_names = ''");
$new->restart;

my %rival = map { $_ => acquire(session($new, $_), 'lost', 'rival', '1 h') } @forms;
for my $form (@forms)
{
	$rival{$form}->answer;
	is($rival{$form}->must("SELECT acquired_at >= '$expiry{$form}', acquired_at >= '$end{$form}' FROM leases WHERE name = 'lost'"),
		't|t', "$form: a rival gets the lease only after it has expired");
	is($rival{$form}->must(q{SELECT lease_recovery_end(), lease_try('other', 'rival', '1 h'), lease_try('other', 'late', '1 h')}), '|t|f', "$form: the period is over");
	is_deeply($rival{$form}->answer->{notices}, [], 'and a refusal has no notice');
}

Lease::Node::unhurt($new);
$new->stop;
done_testing();
