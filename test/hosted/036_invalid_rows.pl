# A new dist_lock has no CHECK constraints. No call stores an invalid row, and one from a manual write does no harm.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Session;
use Test::More;

local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('invalid_rows');
my $owner = Lease::Session->connect($node, user => 'tenant');
my $long = 'job' . 'x' x 253;
my %invalid = (
	'an empty name' => [ '', 'a' ],
	'a long name' => [ $long, 'a' ],
	'an empty owner' => [ 'job 1', '' ],
	'a long owner' => [ 'job 2', $long ]);
my $rows = 'SELECT d::text FROM dist_lock AS d ORDER BY name';

sub insert_expired
{
	my ($name, $holder) = @_;
	return $owner->must("INSERT INTO dist_lock (name, owner, token, expiry) VALUES ('$name', '$holder', 1, now() - interval '1 day')");
}

# 'job 1' is released and 'job 2' is missing, so that the calls reach both fast paths.
$owner->must(q{SELECT lease_try('job 1', 'a', '1 h'), lease_release('job 1', 'a'), lease_try('held', 'a', '1 h')});
my $before = $owner->must($rows);
for my $case (sort keys %invalid)
{
	my ($name, $holder) = @{ $invalid{$case} };
	is($owner->query("$_('$name', '$holder', '1 h')"), '22023', "$_ refuses $case") for 'SELECT lease_try', 'CALL lease_acquire';
	is($owner->query("$_(ARRAY['$name'], '$holder', '1 h')"), '22023', "$_ refuses $case")
	  for 'SELECT lease_try_all', 'SELECT lease_try_any', 'CALL lease_acquire_all';
	is($owner->query("SELECT lease_try_each(ARRAY['$name'], ARRAY['$holder'], '{1 h}')"), '{NULL}', "a batch skips $case");
}
is($owner->query("SELECT lease_hand_over('held', 'a', '$_')"), '22023', 'a hand-over refuses an invalid successor') for '', $long;
is($owner->must($rows), $before, 'these calls have stored nothing');

for my $purge (q{SELECT lease_purge('1 h')}, q{CALL lease_purge_batches('1 h')}, q{CALL lease_purge_all('1 h')}, q{CALL lease_purge_prefix('1 h', 'job')})
{
	$owner->must('DELETE FROM dist_lock');
	insert_expired(@$_) for values %invalid, [ 'jobz', 'a' ];
	is($owner->send($purge)->answer->{message}, '', "invalid rows do not stop $purge");
	is($owner->must(q{SELECT name FROM dist_lock WHERE name <> ''}), '', 'it deletes all idle rows that have a name');
}

for my $case (sort keys %invalid)
{
	my ($name, $holder) = @{ $invalid{$case} };
	$owner->must('DELETE FROM dist_lock');
	insert_expired($name, $holder);
	is($owner->query('SELECT name FROM leases'), $name, "leases shows a row with $case");
	is($owner->send('TABLE leases; TABLE lease_waiters; TABLE lease_runs; TABLE lease_recovery')->answer->{message}, '', 'all views work');

	$before = $owner->must($rows);
	like(Lease::Hosted::script($node, 'postgres', 'move-to-extension'), qr/lease "$name" has an invalid name or owner.*status 3$/s, 'a move names the row');
	is($owner->must($rows), $before, 'it keeps the row');
	is($owner->must(q{SELECT extname FROM pg_extension WHERE extname = 'lease'}), '', 'it keeps the hosted script');
}
$owner->must(q{UPDATE dist_lock SET owner = 'a'});
is(Lease::Hosted::script($node, 'postgres', 'move-to-extension'), '', 'the move succeeds once the row is corrected');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
