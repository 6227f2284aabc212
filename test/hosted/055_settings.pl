# The max_ttl of the owner binds all roles, and a failover or a restore begins the recovery period.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('settings', streaming => 1);
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');
my ($owner, $app) = map { Lease::Session->connect($node, user => $_) } qw(tenant app);

my @long = map { "$_('long', 'a', '2 h')" } 'SELECT lease_try', 'SELECT lease_renew', 'CALL lease_acquire', 'SELECT lease_release';
$app->must($_) for @long;
$owner->must(q{CALL lease_internal.configure('max_ttl', '1 h')});
is($app->query($_), '22023', "max_ttl binds an open session: $_") for @long, "SET lease.max_ttl = '3 h'; $long[0]";
is($app->must("SELECT lease_${_}_each('{long}', '{a}', '{2 h}')"), '{NULL}', "max_ttl binds lease_${_}_each") for qw(try release);
is($app->query(q{CALL lease_internal.configure('max_ttl', '0')}), '42501', 'only the owner changes a setting');
is($owner->query("CALL lease_internal.configure($_)"), '22023', "configure refuses $_") for q{'other', '1 s'}, q{'max_ttl', '-1 s'}, q{'recovery_grace', '2 days'};
$owner->must(q{CALL lease_internal.configure('recovery_grace', '1 h')});
Lease::Node::install($node, 'postgres');
is($app->must('SELECT lease_internal.max_ttl(), lease_internal.recovery_grace()'), '01:00:00|01:00:00', 'a later run of the script keeps the settings');

$node->stop('immediate');
$node->start;
$app = Lease::Session->connect($node, user => 'app');
is($app->must(q{SELECT cardinality(lease_try_all('{kept,one,each,released}', 'a', '1 h')), lease_release('released', 'a')}), '4|t', 'a crash begins no recovery period');
my $standby = Lease::Node::standby_of($node, 'standby');
is((Lease::Node::answer($standby, q{SELECT lease_fence('kept', lease_token('kept', 'a'))}))[1], '25006', 'a standby refuses a fence');
Lease::Node::cut_off($node, $standby);
$app->must(q{SELECT lease_try_all('{lost,released}', 'a', '1 h'), lease_hand_over('one', 'a', 'b'), lease_hand_over('each', 'a', 'b')});
my %token = map { $_ => $app->must("SELECT lease_token('$_', 'b')") } qw(one each);
$standby->promote;

($owner, $app) = map { Lease::Session->connect($standby, user => $_) } qw(tenant app);
is($app->must(q{SELECT lease_try('lost', 'b', '1 h'), lease_try('released', 'b', '1 h'), lease_try_any('{lost}', 'b', '1 h'),
	lease_try_all('{lost}', 'b', '1 h'), lease_try('kept', 'a', '1 h'), lease_hand_over('kept', 'a', 'b')}), 'f|f|||f|f', 'no call grants a lease after a failover');
is($app->must(q{SELECT lease_try_each('{lost,released,kept}', '{b,b,a}', '{1 h,1 h,1 h}')}), '{0,0,0}', 'nor does a batch');
is(acquire($app, 'released', 'b', '1 h', '100 ms')->got, '', 'the first in a queue gets no lease in the recovery period');
is($app->must(q{SELECT remaining BETWEEN '50 min' AND '1 h' FROM lease_recovery}), 't', 'lease_recovery shows the period');
is($app->must(q{SELECT lease_renew('kept', 'a', '1 h')}), 't', 'a holder renews in the recovery period');
$owner->must("SELECT lease_renew('one', 'b', '1 h', $token{one})");
is($app->must(q{SELECT state FROM leases WHERE name = 'one'}), 'held', 'a larger token of another role ends no tenure');
is($app->must("SELECT lease_renew('one', 'b', '1 h', $token{one}), lease_renew_each('{each}', '{b}', '{1 h}', '{$token{each}}')"),
	'f|{f}', 'a successor whose hand-over was lost cannot renew');
is($app->must(q{SELECT DISTINCT state FROM leases WHERE name IN ('one', 'each')}), 'cooling', 'the larger token of a successor ends the stale tenure');

acquire($app, 'lost', 'b', '1 h');
my $end = $owner->must(q{UPDATE lease_internal.timeline SET grants_from = now() + '500 ms'; SELECT now() + '500 ms'});
$app->answer;
is($app->must("SELECT acquired_at >= '$end' FROM leases WHERE name = 'lost'"), 't', 'a waiting call gets the lease at the end of the period');

# The servers are older than the restore, so the period must not begin with their start.
my $dump = $node->basedir . '/dump';
system_or_bail('pg_dump', '-f', $dump, $node->connstr('postgres'));
my $other = Lease::Node::make('other');
$other->safe_psql('postgres', 'CREATE ROLE app LOGIN');
for my $server ($node, $other)
{
	my $where = $server == $node ? 'the same server' : 'another running server';
	$server->safe_psql('postgres', 'CREATE DATABASE restored OWNER tenant; GRANT pg_read_all_stats TO tenant');
	system_or_bail('psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-o', '/dev/null', '-f', $dump, $server->connstr('restored'));
	$app = Lease::Session->connect($server, user => 'app', database => 'restored');
	my $restored = $app->must('SELECT now()');
	is(Lease::Hosted::script($server, 'restored', 'lease-hosted', '-U', 'tenant'), '', "the script runs after a restore on $where");
	is($app->must("SELECT ends_at - interval '1 h' BETWEEN '$restored' AND now() FROM lease_recovery"), 't', 'it begins the recovery period');
	is($app->must(q{SELECT lease_try('new', 'b', '1 h')}), 'f', 'the restored database grants no lease');
}
$other->safe_psql('postgres', 'CREATE DATABASE unattended OWNER tenant; CHECKPOINT');
system_or_bail('psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-o', '/dev/null', '-f', $dump, $other->connstr('unattended'));
$app = Lease::Session->connect($other, user => 'app', database => 'unattended');
$app->must('SET default_transaction_read_only = on');
my $has_begun = q{SELECT ends_at - interval '1 h' < now() FROM lease_recovery};
$other->poll_query_until('postgres', q{SELECT checkpoint_time + '1 s' < now() FROM pg_control_checkpoint()});
is($app->must($has_begun), 'f', 'a checkpoint before the restore does not begin the period');
$other->safe_psql('postgres', 'CHECKPOINT');
ok(eventually($app, $has_begun), 'a later one does, also if no call commits');
is($node->safe_psql('postgres', 'TABLE lease_recovery'), '', 'the database that was dumped has no period');
$_->stop for $standby, $other;

Lease::Node::unhurt($node);
$node->stop;
done_testing();
