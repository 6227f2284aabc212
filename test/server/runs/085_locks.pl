# No role stops the renewals or the runs by LOCK TABLE on a view, also with the grants that older versions have advised.
# Other commands can stop them, as SECURITY.md says.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('locks');
$node->safe_psql('postgres', q{CREATE ROLE guest LOGIN; CREATE ROLE app LOGIN;
	GRANT ALL ON dist_lock_held_run, dist_lock_new_run, dist_lock_own_run TO app});
my $holder = Lease::Session->connect($node, lock_timeout => '1s');
$holder->must(q{SELECT lease_try('held', 'a', '1 h')});
my @relations = split /\n/, $holder->must(q{SELECT oid::regclass FROM pg_class WHERE relkind IN ('r', 'v')
	AND relnamespace IN ('public'::regnamespace, to_regnamespace('lease_internal'))});

# Starts, finishes and forgets a run. Returns 't', or the SQLSTATE.
sub run_as
{
	my ($session, $name) = @_;
	return $session->query("SELECT lease_run_forget('$name', 'key') FROM lease_run_finish('$name', lease_try_once('$name', 'a', '1 h', 'key'))");
}

for my $role (qw(guest app))
{
	my $session = Lease::Session->connect($node, user => $role);
	for my $mode ('SHARE UPDATE EXCLUSIVE', 'SHARE', 'SHARE ROW EXCLUSIVE', 'EXCLUSIVE', 'ACCESS EXCLUSIVE')
	{
		my @locked = grep { $session->query("SELECT; LOCK $_ IN $mode MODE") ne '42501' } @relations;
		is_deeply(\@locked, [], "$role locks no view or table in $mode mode");
	}
	$session->must('BEGIN');
	for my $mode ('ACCESS SHARE', 'ROW SHARE', 'ROW EXCLUSIVE')
	{
		$session->must("DO \$\$ BEGIN LOCK $_ IN $mode MODE; EXCEPTION WHEN insufficient_privilege THEN END \$\$") for @relations;
	}
	is($holder->query(q{SELECT lease_renew('held', 'a', '1 h')}), 't', "the weaker locks of $role stop no renewal");
	is(run_as($holder, 'job'), 't', 'and no run');
	$session->must('ROLLBACK');
}

my $guest = Lease::Session->connect($node, user => 'guest', lock_timeout => '1s');
$holder->must(q{BEGIN; SELECT lease_renew('held', 'a', '1 h')});
is($guest->query("SELECT; LOCK $_"), '42501', "a refused lock on $_ does not wait for dist_lock, where renewals would queue behind it")
  for qw(dist_lock_held_run dist_lock_own_run);
$holder->must('COMMIT');

my $renew = q{SELECT lease_renew('held', 'a', '1 h')};
my $trigger = 'CREATE TRIGGER t BEFORE UPDATE ON dist_lock EXECUTE FUNCTION suppress_redundant_updates_trigger()';
my $open = Lease::Session->connect($node, user => 'guest');
$open->must(q{BEGIN; SELECT lease_try('open', 'a', '1 h')});
is($guest->query("SET LOCAL lock_timeout = '50ms'; $trigger"), '55P03', 'lock_timeout ends a command that locks before it checks privileges');
for my $command ($trigger, 'CREATE RULE r AS ON UPDATE TO dist_lock DO NOTHING', 'CREATE TEMP TABLE t (name text REFERENCES dist_lock)')
{
	my $blocker = Lease::Session->connect($node, user => 'guest', lock_timeout => '0');
	$blocker->send($command);
	ok(eventually($holder, "SELECT pg_blocking_pids($blocker->{pid}) <> '{}'"), "$command waits for an open try");
	is($holder->query("SET LOCAL lock_timeout = '50ms'; $renew"), '55P03', 'a renewal queues behind it');
	$holder->must("SELECT pg_terminate_backend($blocker->{pid})");
	is($holder->query($renew), 't', 'renewals continue once that session has ended');
}
$open->must('ROLLBACK');

$holder->must('REVOKE SELECT ON pg_cursors FROM PUBLIC; REVOKE SELECT ON dist_lock_guard FROM PUBLIC');
is(run_as($guest, 'other'), 't', 'a run needs no right on the view that refuses the locks, or on what that reads');
is($guest->query(q{SELECT lease_renew('held', 'a', '1 h')}), 'f', 'nor does a renewal, which is refused for the lease of another role');
is($guest->query('SELECT; LOCK dist_lock_own_run'), '42501', 'and the lock is still refused');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
