# leasectl run while the lease is not available. Another run has the same --owner, the time of --keep is not
# over, or the server refuses a duration. Checks the messages and statuses.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('conflict', 'lease.max_ttl' => '1h');
my $dir = $node->basedir;

sub sql { return $node->safe_psql('postgres', $_[0]) }
sub leasectl { return Lease::Ctl::run($node, @_) }

# Runs with the same --owner never share a tenure.
my @twin = ('--owner', 'nightly', '--ttl', '20s');
my $first = Lease::Ctl::start($node, 'run', 'job', @twin, Lease::Ctl::ticker("$dir/job"));
Lease::Ctl::ticks("$dir/job") or die $first->err;
my $token = sql(q{SELECT token FROM leases WHERE state = 'held'});
is_deeply([ leasectl('run', 'job', @twin, 'echo', 'twice') ], [ 75, '', '' ], 'a second run with the same --owner: status 75');
is(sql(q{SELECT token FROM leases WHERE state = 'held'}), $token, 'and the first run holds its lease');
my $second = Lease::Ctl::start($node, 'run', 'job', @twin, '--wait', '1min', 'sh', '-c', 'echo $LEASE_TOKEN');
ok($node->poll_query_until('postgres', q{SELECT count(*) = 1 FROM lease_waiters WHERE kind = 'acquire'}), 'with --wait it waits its turn');
$first->signal('TERM');
is($first->status, 143, 'until the first run has ended');
is($second->status, 0, 'then it runs');
cmp_ok($second->out, '>', $token, 'with a new token');
my @crowd = map { Lease::Ctl::start($node, 'run', 'crowd', @twin, '--keep', '1min', 'echo', 'runs') } 1 .. 8;
is(join(' ', sort map { $_->status } @crowd), join(' ', 0, (75) x 7), 'of eight runs at once, one runs the command');
my $renew = q{psql -XAtc "SELECT lease_renew('job', '$LEASE_OWNER', '10 s', $LEASE_TOKEN)"};
is((leasectl('run', 'job', @twin, 'sh', '-c', $renew))[1], "t\n", 'the command can renew the lease as LEASE_OWNER');
my $long = 'x' . "\xc3\xa9" x 127;
is((leasectl('run', 'job', '--owner', $long, 'sh', '-c', 'printf %s "$LEASE_OWNER"'))[1], $long, 'LEASE_OWNER is the owner as it was given');
my ($status, $out, $err) = leasectl('run', 'job', '--owner', "x$long", 'true');
is($status, 64, 'an owner of more than 255 bytes: status 64');

# --keep takes effect at the release, so only a recorded run survives a crash.
my %limits = (keep => [qw(--keep 1h)], period => [qw(--once-per 100years --zone UTC)]);
leasectl('run', $_, '--ttl', '2s', @{ $limits{$_} }, 'sh', '-c', 'kill -KILL "$LEASECTL_PID"') for keys %limits;
is((leasectl(qw(run keep --wait 30s), @{ $limits{keep} }, qw(echo again)))[1], "again\n", 'after a crash, --keep lets the job run again');
is((leasectl(qw(run period --wait 30s), @{ $limits{period} }, qw(echo again)))[0], 75, 'after a crash, --once-per does not');

# The server checks the time of --keep before the command starts.
for my $case ([ 'keep', '61min' ], [ 'ttl', '61min' ], [ 'keep', '100d' ])
{
	($status, $out, $err) = leasectl('run', 'limited', "--$case->[0]", $case->[1], 'echo', 'runs');
	is("$status $out", '64 ', "--$case->[0] $case->[1] above lease.max_ttl: status 64, and the command does not run");
	like($err, qr/^leasectl: (?:--keep: )?ttl exceeds "lease.max_ttl": The maximum is 3600 s\.\n\z/, 'with the reason');
}
is(sql(q{SELECT count(*) FROM leases WHERE name = 'limited'}), 0, 'the lease was not taken');
is_deeply([ leasectl('run', 'limited', '--keep', '1h', 'echo', 'runs') ], [ 0, "runs\n", '' ], 'a valid --keep: no message');

# The status if the lease is not acquired.
is((leasectl('run', 'limited', @$_, 'true'))[0], $_->[-1], "@$_: the status of a conflict")
  for [ '-E', 0 ], [ '-E', 42 ], [ '--conflict-exit-code', 255 ], [ '--wait', '2s', '-E', 7 ];
is((leasectl('run', 'other', '-E', 0, 'sh', '-c', 'exit 75'))[0], 75, "the command's own 75 stays");
is((leasectl('run', 'other', '-E', $_, 'true'))[0], 64, "-E '$_': status 64") for '', '-1', '256', '1000', '7x';

# The message names the holder, or the end of the cooling time.
$first = Lease::Ctl::start($node, 'run', 'job', @twin, Lease::Ctl::ticker("$dir/job"));
Lease::Ctl::ticks("$dir/job") or die $first->err;
sql(q{CREATE ROLE stranger LOGIN});
my $time = qr/\d{4}-\d\d-\d\d \d\d:\d\d:\d\d[+-]\d\d(?::\d\d)?/;
my $user = sql('SELECT current_user');
like((leasectl('run', 'job', '-v', 'true'))[2],
	qr/^leasectl: "job" is held by owner "nightly", role "\Q$user\E", since $time\n\z/, 'a lease that is held: by whom');
like((leasectl('run', 'job', '-v', '-U', 'stranger', 'true'))[2],
	qr/^leasectl: "job" is held by role "\Q$user\E", since $time\n\z/, 'another role sees only the role of the holder');
$first->signal('TERM');
$first->status;
like((leasectl('run', 'limited', '-v', 'true'))[2],
	qr/^leasectl: "limited" is cooling \(released, but kept unavailable\) until $time, acquired at $time by owner "[^"]*", role "\Q$user\E"\n.*: leasectl reopen "limited"\n\z/,
	'a lease that is kept: until when, and after whose run');

# The role that held the lease last can end the cooling time.
($status, $out, $err) = leasectl('reopen', 'limited', '-U', 'stranger');
is("$status $out", '77 ', 'reopen: not for a stranger, status 77');
is_deeply([ leasectl('reopen', 'limited') ], [ 0, qq{"limited" was made available\n}, '' ], 'reopen: ends the time of --keep');
is_deeply([ leasectl('reopen', 'limited') ], [ 1, qq{"limited" was not cooling\n}, '' ], 'reopen: nothing to end, status 1');
is((leasectl('run', 'limited', '--keep', '1h', 'echo', 'again'))[1], "again\n", 'the next run gets the lease');

# A missing privilege.
($status, $out, $err) = leasectl('break', 'limited', '-U', 'stranger');
is($status, 77, 'break: a role without the privilege has status 77');
like($err, qr/: (GRANT EXECUTE ON ROUTINE public\.lease_break TO stranger)\n\z/, 'and is told the GRANT');
sql($err =~ /(GRANT .*)/);
is((leasectl('break', 'limited', '-U', 'stranger'))[0], 0, 'which is sufficient');
Lease::Hosted::script($node, 'postgres', 'remove-hosted') if $ENV{HOSTED};
sql(q{DROP EXTENSION IF EXISTS lease; CREATE SCHEMA hidden; CREATE EXTENSION lease SCHEMA hidden; REVOKE EXECUTE ON FUNCTION hidden.lease_try FROM PUBLIC});
($status, $out, $err) = leasectl('run', 'limited', '-U', 'stranger', 'true');
is($status, 77, 'run: likewise');
sql($_) for $err =~ /(GRANT .*)/g;
is((leasectl('run', 'limited', '-U', 'stranger', 'true'))[0], 0, 'each GRANT that it needs is told');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
