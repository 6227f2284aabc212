# Calls that are in flight during an upgrade from 1.9.1 or later finish with the new helpers.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Queue qw(acquire eventually);
use Lease::Releases qw(need_sources releases_from);
use Lease::Session;
use Test::More;

need_sources(releases_from('1.9.1'));
local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('upgrade_calls');
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');
sub script { my ($name) = @_; return Lease::Hosted::script($node, 'postgres', $name, '-U', 'tenant') }
my $look = Lease::Session->connect($node);
my ($holder, $queued, $joint, $watcher, $polling, $fenced, $releasing) = map { Lease::Session->connect($node, user => 'app') } 1 .. 7;
$look->must(<<'SQL');
CREATE TEMP VIEW routine AS
SELECT proname, pg_get_function_identity_arguments(oid), pg_get_function_result(oid), prolang
  FROM pg_proc WHERE pg_get_userbyid(proowner) = 'tenant'
SQL

sub await_sleep
{
	my (@sessions) = @_;
	for my $session (@sessions)
	{
		eventually($look, "SELECT wait_event IN ('PgSleep', 'advisory') FROM pg_stat_activity WHERE pid = $session->{pid}")
		  or BAIL_OUT('a call does not wait');
	}
	return;
}

for my $version (releases_from('1.9.1'))
{
	is(script('remove-hosted') . script("../build/$version/sql/lease-hosted"), '', "version $version is installed");
	$look->must('DROP TABLE IF EXISTS old_routine; CREATE TEMP TABLE old_routine AS TABLE routine');
	my %token = map { $_ => $holder->must("CALL lease_acquire('$_', 'a', '1 h')") } qw(queued joint watched polled fenced);
	acquire($queued, 'queued', 'b', '1 h');
	$joint->send(q{CALL lease_acquire_all('{free,joint}', 'b', '1 h')});
	$watcher->send("CALL lease_watch('watched', $token{watched})");
	await_sleep($queued, $joint, $watcher);

	$polling->must('BEGIN');
	acquire($polling, 'polled', 'b', '1 h');
	$fenced->must("BEGIN; SELECT lease_fence('fenced', $token{fenced}), lease_try_all('{before}', 'a', '1 h')");
	$releasing->send(q{SELECT lease_release('fenced', 'a')});
	await_sleep($polling, $releasing);

	is(script('lease-hosted'), '', "$version: the upgrade does not wait for these calls");
	# No helper calls the three exceptions.
	is($look->must(q{SELECT proname FROM (TABLE old_routine EXCEPT TABLE routine) AS changed
	                  WHERE proname NOT IN ('lease_recovery_end', 'acquire_round', 'accept_invalidations')}),
		'', "$version: the routines keep their names, arguments, results and languages");
	$holder->must("SELECT lease_release('$_', 'a')") for qw(queued joint watched polled);
	cmp_ok($queued->got, '>', $token{queued}, "$version: a queued call gets its lease");
	like($joint->got, qr/^\{\d+,\d+\}$/, "$version: a call for two leases gets both");
	is($watcher->answer->{message}, '', "$version: a watcher returns");
	is($look->must('TABLE lease_internal.queue'), '', "$version: the calls have left the queue");

	cmp_ok($polling->got, '>', $token{polled}, "$version: a call in a transaction block gets its lease");
	like($fenced->query(q{SELECT lease_try_all('{after}', 'a', '1 h')}), qr/^\{\d+\}$/, "$version: an open transaction acquires another lease");
	$_->must('COMMIT') for $polling, $fenced;
	is($releasing->got, 't', "$version: a release that waited for a fence succeeds");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
