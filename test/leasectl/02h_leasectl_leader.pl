# A change of the leader: followers learn its address at once, and a hand-over without an answer is a loss.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Relay;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('leader');
my $dir = $node->basedir;

sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

# Returns status, output and messages in one text.
sub leasectl { my @args = @_; return join '|', Lease::Ctl::run($node, @args) }

# Without a second look, the note would come after half a minute.
sql(q{SELECT lease_try('leader', 'old', '1 h'), lease_set_note('leader', 'old', 'first')});
my $watch = Lease::Ctl::start($node, 'watch', 'leader');
$watch->prints(qr/note first$/) or die $watch->err;
leasectl(qw(hand-over leader old --to named));
$watch->prints(qr/owner named$/) or die $watch->err;
sql(q{SELECT lease_set_note('leader', 'named', 'second')});
ok($watch->prints(qr/note second$/, 20), 'watch soon shows a note that follows the grant');

my $relay = Lease::Relay->new($node);
my $steps = 'echo on; until [ -e "$0" ]; do sleep 0.05; done; leasectl hand-over -h 127.0.0.1 -p "$1" "$LEASE_NAME" "$LEASE_OWNER" || echo continues';
my $old = Lease::Ctl::start($node, qw(run leader --ttl 1h --wait 5min --note third sh -c), $steps, "$dir/step down", $relay->{port});
$node->poll_query_until('postgres', 'SELECT waiters = 1 FROM leases') or die $old->err;
leasectl(qw(hand-over leader named));
ok($watch->prints(qr/note third$/, 20), 'watch shows the note of a waiting run after a hand-over');
$watch->signal('TERM');
$watch->status;

$old->prints(qr/^on$/) or die $old->err;
$old->signal('URG');
ok(!$old->ends(0.3), 'a run ignores the URG that a container runtime passes on');

my $new = Lease::Ctl::start($node, qw(run leader --wait 5min echo leads));
$node->poll_query_until('postgres', 'SELECT waiters = 1 FROM leases') or die $new->err;
$relay->order('swallow lease_hand_over\(');
append_to_file("$dir/step down", '');
is($new->status . $new->out, "0leads\n", 'the successor works although the hand-over got no answer');
is($old->status . $old->out, "76on\n", 'a hand-over without an answer ends the command before its next step');
like($old->err, qr/lost the lease "leader", ending the command: the server did not respond to a hand-over, so the lease may have a new holder/, 'the run names the hand-over as the cause');

# No session waits, so the server still names the old holder, as after a failover that has lost the hand-over.
$relay->order('swallow lease_hand_over\(');
like(leasectl(qw(run undone --ttl 1h sh -c), $steps, "$dir/step down", $relay->{port}), qr/^76\|on\n\|/,
	'a hand-over without an answer ends the command even if renewals would succeed');
is(sql(q{SELECT state FROM leases WHERE name = 'undone'}), 'held', 'a lease that may have a successor is not released');

sql(q{SELECT lease_try('leader', 'plain', '1 h')});
$relay->order('swallow lease_hand_over\(');
like(leasectl(qw(hand-over leader plain --to next -h 127.0.0.1 -p), $relay->{port}), qr/^69\|\|.*"plain" must treat "leader" as lost; to see who holds it, run: leasectl ls/,
	'outside a run, a hand-over without an answer tells the owner to stop');
$relay->stop;

sql(q{INSERT INTO dist_lock (name, token) SELECT n, n FROM generate_series(1, 20000) AS n; ANALYZE dist_lock});
$new = Lease::Ctl::start($node, qw(run undone --wait 5min true));
$node->poll_query_until('postgres', q{SELECT waiters = 1 FROM leases WHERE name = 'undone'}) or die $new->err;
# In the extension, lease_activity() scans the table.
my $reads_all = $ENV{HOSTED} ? qr/Seq Scan on dist_lock / : qr/Seq Scan on dist_lock |Function Scan on lease_activity/;
my $plans = join ' ', '-c session_preload_libraries=auto_explain', map { "-c auto_explain.log_$_" } qw(min_duration=0 analyze=on nested_statements=on);
for my $command (qw(watch ls))
{
	my $offset = -s $node->logfile;
	my $reader = Lease::Ctl::start($node, $command, 'undone', { PGOPTIONS => $plans });
	$reader->prints(qr/held/) or die $reader->err;
	$reader->signal('TERM');
	$reader->status;
	like(slurp_file($node->logfile, $offset), qr/\A(?!.*$reads_all[^\n]*actual).*dist_lock_pkey/s,
		"$command NAME reads one lease by its index while a session waits");
}
$new->signal('TERM');
$new->status;

Lease::Node::unhurt($node);
$node->stop;
done_testing();
