# leasectl run: the environment of the command, its end, its signals, and the messages of leasectl.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(time sleep);

# The schema of the extension is not in search_path and has an unusual name.
my $node = Lease::Node::make('run');
my $schema = q{"Odd 'n' ""schema"};
$node->safe_psql('postgres', $ENV{HOSTED}
	? qq{ALTER SCHEMA public RENAME TO $schema; CREATE SCHEMA public}
	: qq{DROP EXTENSION lease; CREATE SCHEMA $schema; CREATE EXTENSION lease SCHEMA $schema});
my $dir = $node->basedir;

sub sql { return $node->safe_psql('postgres', "SET search_path = $schema, public; $_[0]") }
sub leasectl { return Lease::Ctl::run($node, @_) }

sub free
{
	my ($name, $test) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	return is(sql("SELECT state FROM leases WHERE name = '$name'"), 'free', $test // "$name is released");
}

# The environment and descriptors of the command.
my ($status, $out, $err) = leasectl('run', q{it's "odd"}, '--', 'sh', '-c',
	'echo "$LEASE_NAME|$LEASE_OWNER|$LEASE_TOKEN|$PGCONNECT_TIMEOUT"; [ -t 0 ] || echo more; ls /proc/self/fd');
is($status, 0, 'run: the status of the command');
is($err, '', 'run: no message without a problem');
my ($name, $owner, $token, $timeout) = split /\|/, (split /\n/, $out)[0], -1;
is($name, q{it's "odd"}, 'LEASE_NAME');
like($owner, qr/^[^:]+:\d+:[0-9a-f]{16}$/, 'LEASE_OWNER: host, process and chance');
is($token, sql(q{SELECT token FROM leases}), 'LEASE_TOKEN');
is(sql(q{SELECT last_owner FROM leases}), $owner, 'the owner in the database is the same');
is($timeout, '', 'no variable of leasectl reaches the command');
like($out, qr/more\n0\n1\n2\n3\n\z/, 'nor any descriptor (3 is the directory that ls reads)');
free(q{it''s "odd"});
is((leasectl('run', 'x', '--owner', 'me', 'sh', '-c', 'echo $LEASE_OWNER'))[1], "me\n", '--owner');
is((leasectl('run', '--ttl=1min', 'x', '--', 'echo', '--ttl', '-v', '--'))[1], "--ttl -v --\n",
	"options after the command belong to the command");
is((leasectl('run', 'x', 'echo', '-n', 'a'))[1], 'a', 'also without "--"');

is((leasectl('run', 'x', 'sh', '-c', 'exec leasectl run y sh -c "exit 3" >&- <&-'))[0], 3, 'run without standard descriptors');

# The status of the command.
for my $case (
	[ 'exit 0', 0 ], [ 'exit 7', 7 ], [ 'exit 75', 75 ], [ 'kill -9 $$', 137 ], [ 'kill -TERM $$', 143 ])
{
	is((leasectl('run', 'x', 'sh', '-c', $case->[0]))[0], $case->[1], "$case->[0]: status $case->[1]");
	free('x');
}
append_to_file("$dir/data", 'no program');
for my $case ([ "$dir/data", 126 ], [ $dir, 126 ], [ 'no-such-program', 127 ], [ "$dir/none", 127 ])
{
	($status, $out, $err) = leasectl('run', 'x', '--keep', '1h', $case->[0]);
	is($status, $case->[1], "a command that cannot be run: status $case->[1]");
	like($err, qr/could not run/, 'with a message');
	free('x', 'the lease is released, and not kept for a command that was not run');
}

my $script_hint = qr/^leasectl: to run a shell command, move all of it into an executable bash script with "set -eo pipefail"/m;
for my $line ('true && true', 'cd /;true', 'A=1 true', 'true >/dev/null', "true #" . 'x' x 300)
{
	like((leasectl('run', 'x', $line))[2], $script_hint, 'a hint for ' . substr $line, 0, 20);
}
for my $case ([ 'cd', 127 ], [ '.', 126 ], [ 'source', 127 ], [ 'export', 127 ])
{
	($status, $out, $err) = leasectl('run', 'x', '--', $case->[0], $dir);
	is($status, $case->[1], "the builtin $case->[0]: status $case->[1]");
	like($err, $script_hint, 'with the hint');
}
unlike((leasectl('run', 'x', 'no-such-program'))[2], qr/shell/, 'not for a program');

# The statuses of leasectl itself.
for my $args (
	[], ['walk'], ['run'], [ 'run', 'x' ], [ 'run', 'x', '--ttl' ], [ 'run', '--odd', 'x', 'true' ],
	[ 'run', '--ttl', 'soon', 'x', 'true' ], [ 'run', '--ttl', '-1s', 'x', 'true' ],
	[ 'run', '--ttl', '10ms', 'x', 'true' ], [ 'run', '--ttl', '5s', '--grace', '3s', 'x', 'true' ],
	[ 'run', '--wait', '1 month', 'x', 'true' ], [ 'run', 'x' x 256, 'true' ], [ 'run', '', 'true' ],
	[ 'run', '--owner', '', 'x', 'true' ], [ 'ls', 'x', 'y' ], [ 'break' ], [ 'watch' ])
{
	($status, $out, $err) = leasectl(@$args);
	is($status, 64, 'status 64: leasectl ' . substr "@$args", 0, 40);
	like($err, qr/^leasectl: .*\n\z/s, 'with the reason');
}
like((leasectl('run', '-vq', 'x', 'true'))[2], qr/unknown option "-vq"/, 'the message names the invalid option');
like((leasectl('run', '--ttl', '999900us', 'x', 'true'))[2], qr/--ttl is 1 s, /, 'a duration just below a unit');
($status, $out, $err) = leasectl('run', '-h', "$dir/nowhere", 'x', 'true');
is($status, 69, 'no server: status 69');
like($err, qr/^leasectl: .*: No such file or directory Is the server running .*\n\z/, 'in a line');
is((leasectl('run', '-d', 'nowhere', 'x', 'true'))[0], 69, 'no such database: status 69');
($status, $out, $err) = leasectl('run', '-d', 'template1', 'x', 'true');
is($status, 69, 'no extension: status 69');
like($err, qr/extension lease is not installed in database "template1"/, 'which says so');
my (undef, $help) = leasectl('--help');
like($help, qr/^Usage:\n.*^Options of run:\n/ms, '--help');
is_deeply([ leasectl(@$_) ], [ 0, $help, '' ], "leasectl @$_ prints the same") for ['help'], ['-?'];
like((leasectl())[2], qr/^Usage:\n  leasectl run .*^leasectl: try "leasectl --help"\n\z/ms, 'leasectl without arguments prints the usage');
like((leasectl('--version'))[1], qr/^leasectl \d+\.\d+\.\d+\n/, '--version');
SKIP:
{
	chomp(my ($bindir, $mandir) = map { scalar qx(pg_config --$_) } 'bindir', 'mandir');
	my $page = Lease::Ctl::path() =~ s{\Q$bindir\E/leasectl$}{}r . "$mandir/man1/leasectl.1";
	skip 'scdoc or nroff is not installed', 3 if !-e $page || !grep { -x "$_/nroff" } split /:/, $ENV{PATH};
	my $manual = join '', map { qx(nroff -c -man -rLL=${_}n '$page') } 60, 80, 100;
	$manual =~ s/.\x08//g;
	like($manual, qr/\b128 \+ n /, 'the manual page is formatted');
	unlike($manual, qr/\w-\n/, 'and no line ends within a name');
	like($manual, qr/\[--json\]/, 'and options appear as they are typed');
}

# Connection options, as for psql.
my ($host, $port) = ($node->host, $node->port);
append_to_file("$dir/services", "[here]\nhost=$host\nport=$port\ndbname=postgres\n");
my %nothing = (PGHOST => '', PGPORT => 1, PGDATABASE => 'nowhere');
is((leasectl('run', @$_, 'x', 'true', { %nothing, PGSERVICEFILE => "$dir/services" }))[0], 0, "run @$_")
  for [ '-h', $host, '-p', $port, '-d', 'postgres' ],
  [ "--host=$host", "--port=$port", '--dbname=postgres', '-w' ],
  [ '-d', "host=$host port=$port dbname=postgres" ],
  [ '-d', "postgresql:///postgres?host=$host&port=$port" ],
  [ '-d', 'service=here' ],
  [ '-d', "host=$dir,$host port=$port dbname=postgres target_session_attrs=read-write" ];

# The lease is not available, a run waits for it, and --keep.
sql(q{SELECT lease_try('held', 'other', '1 hour')});
is_deeply([ leasectl('run', 'held', 'true') ], [ 75, '', '' ], 'held by another owner: status 75 without a message');
like((leasectl('run', 'held', '-v', 'true'))[2], qr/"held" is held by owner "other"/, 'with --verbose a message');
my $waiting = Lease::Ctl::start($node, 'run', '--wait', '600ms', 'held', 'true');
is($waiting->status, 75, '--wait: the lease is not released, status 75');
cmp_ok($waiting->{took}, '>=', 0.6, 'after the wait');
for my $wait ('1min', 'forever')
{
	sql(q{SELECT lease_try('held', 'other', '1 hour')});
	$waiting = Lease::Ctl::start($node, 'run', '--wait', $wait, '--ttl', '3s', 'held', 'sh', '-c', 'echo $LEASE_TOKEN');
	$node->poll_query_until('postgres', "SELECT kind = 'acquire' FROM $schema.lease_waiters");
	sleep 3.2;    # more than the TTL, which counts from the grant
	sql(q{SELECT lease_release('held', 'other')});
	is($waiting->status, 0, "--wait $wait: gets the lease after its release");
	like($waiting->out, qr/^\d+\n\z/, 'and runs the command with the token');
}
sql(q{SELECT lease_try('held', 'other', '1 hour')});
$waiting = Lease::Ctl::start($node, 'run', '--wait', '1min', 'held', 'true');
$node->poll_query_until('postgres', "SELECT kind = 'acquire' FROM $schema.lease_waiters");
$waiting->signal('TERM');
is($waiting->status, 143, 'TERM while it waits: 143');
ok($node->poll_query_until('postgres', "SELECT count(*) = 0 FROM $schema.lease_waiters"), 'the session no longer waits');
is((leasectl('run', 'kept', '--keep', '1h', 'true'))[0], 0, '--keep');
is((leasectl('run', 'kept', 'true'))[0], 75, 'no other run gets the lease before the end of this time');
my $began = time;
is((leasectl('run', 'kept_shortly', '--keep', '1s', 'true'))[0], 0, '--keep for a second');
is((leasectl('run', 'kept_shortly', '--wait', '10s', 'true'))[0], 0, 'then the next run gets the lease');
cmp_ok(time - $began, '>=', 1, 'a second after it was acquired');

# HUP was ignored when leasectl started, as by nohup.
{
	local $SIG{HUP} = 'IGNORE';
	$waiting = Lease::Ctl::start($node, 'run', '--wait', '1min', 'held', 'true');
}
$node->poll_query_until('postgres', "SELECT kind = 'acquire' FROM $schema.lease_waiters");
$waiting->signal('HUP');
ok(!$waiting->ends(0.3), 'HUP during the wait, under nohup: the run continues to wait');
sql(q{SELECT lease_release('held', 'other')});
is($waiting->status, 0, 'and gets the lease');

# Renewals
($status, $out, $err) = leasectl('run', 'long', '-v', '--ttl', '4s', 'sleep', '4.5');
is($status, 0, 'a command may take longer than the TTL');
like($err, qr/^leasectl: acquired "long" as ".*", token \d+$/m, '--verbose: the grant');
like($err, qr/^leasectl: \d renewals, p50 [\d.]+ m?s, p99 [\d.]+ m?s, at least [\d.]+ m?s of 4 s were left$/m,
	'--verbose: the figures at the end');
is(sql(q{SELECT grants FROM leases WHERE name = 'long'}), 1, 'all of it in one tenure');
# A renewal waits for a locked row, so that little of the TTL is left.
my $blocker = $node->background_psql('postgres');
my $slow = Lease::Ctl::start($node, 'run', 'slow', '--ttl', '6s', Lease::Ctl::until_file("$dir/slow"));
$node->poll_query_until('postgres', "SELECT state = 'held' FROM $schema.leases WHERE name = 'slow'");
$blocker->query_safe("BEGIN; UPDATE $schema.dist_lock SET last_end = 'x' WHERE name = 'slow'");
$node->poll_query_until('postgres', q{SELECT count(*) > 0 FROM pg_stat_activity WHERE query ~ 'lease_renew' AND wait_event_type = 'Lock'});
sleep 0.7;
$blocker->query_safe('COMMIT');
$blocker->quit;
# leasectl has read the slow answer when it sends the next renewal.
my $unblocked = sql('SELECT clock_timestamp()');
$node->poll_query_until('postgres', "SELECT renewed_at > timestamptz '$unblocked' + '1 s' FROM $schema.leases WHERE name = 'slow'");
append_to_file("$dir/slow", '');
is($slow->status, 0, 'a renewal of 0.7 s');
like($slow->err, qr/warning: the TTL of 6 s is less than ten times the latency of renewals \(p99 [\d.]+ m?s\); raise --ttl/,
	'a warning reports that the TTL is too short');

# No program reads its messages, as after ^S. The pipe is full, but leasectl renews the lease.
pipe my $reader, my $writer or die $!;
Lease::Ctl::fill($writer, 'x' x 4096);
sub mute { return Lease::Ctl::start($node, 'run', 'unheard', @_, { stderr => $writer }) }
is(mute('-v', '--ttl', '3s', 'sh', '-c', 'sleep 3.2; exit 7')->status(10), 7,
	'a full pipe for its messages does not delay it');
sysread $reader, my $page, 4096;
is(mute('x' x 5000)->status(10), 126, 'nor does a pipe with less room than a message needs');
close $_ for $reader, $writer;

# If the privilege to release is revoked while the command runs, leasectl does not retry.
sql("CREATE ROLE limited LOGIN; GRANT USAGE ON SCHEMA $schema TO limited");
my $unreleased = Lease::Ctl::start($node, qw(run unreleased -U limited psql -Xqc), "REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA $schema FROM PUBLIC");
is($unreleased->status, 0, 'a lease that it may not release: the status of the command');
like($unreleased->err, qr/could not release "unreleased", .*permission denied for function lease_release/, 'and the reason');
cmp_ok($unreleased->{took}, '<', 4, 'at once');
sql(q{GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA } . $schema . q{ TO PUBLIC});

# The lease is broken or lost while the command runs.
my $victim = Lease::Ctl::start($node, 'run', 'broken', '--ttl', '6s', Lease::Ctl::ticker("$dir/broken"));
Lease::Ctl::ticks("$dir/broken");
sql(q{SELECT lease_break('broken'), lease_try('broken', 'other', '1 hour')});
is($victim->status, 76, 'a broken lease: the command is ended, status 76');
like($victim->err, qr/lost the lease "broken"/, 'with a message');
is(sql(q{SELECT owner FROM leases WHERE name = 'broken'}), 'other', 'the lease of the other owner does not change');
$victim = Lease::Ctl::start($node, 'run', 'late', '--ttl', '1h', 'sh', '-c', "until [ -e '$dir/late' ]; do sleep 0.02; done");
$node->poll_query_until('postgres', "SELECT state = 'held' FROM $schema.leases WHERE name = 'late'");
sql(q{SELECT lease_break('late')});
append_to_file("$dir/late", '');
is($victim->status, 76, 'a loss that is noticed only at the end: status 76');
like($victim->err, qr/warning: lease "late" .*lost before the command ended, so another run may have overlapped with it/s, 'with the reason that the server gives');

# leasectl passes signals on to the command.
for my $signal (qw(TERM INT HUP QUIT USR1 USR2))
{
	my $file = "$dir/trap.$signal";
	my $trap = Lease::Ctl::start($node, 'run', 'trap', 'sh', '-c',
		"trap 'echo $signal; exit 9' $signal; echo \$PPID >$file; while :; do sleep 0.02; done");
	Lease::Ctl::wait_for(sub { -s $file });
	$trap->signal($signal);
	is($trap->status, 9, "$signal reaches the command, and run exits with its status");
	is($trap->out, "$signal\n", 'the command gets the signal once');
}
my $untrapped = Lease::Ctl::start($node, 'run', 'trap', Lease::Ctl::ticker("$dir/untrapped"));
Lease::Ctl::ticks("$dir/untrapped");
$untrapped->signal('INT');
is($untrapped->status, 'killed by 2', 'INT ends the command, and leasectl as a shell expects it');
free('trap');
my $stopped = Lease::Ctl::start($node, 'run', 'tstp', Lease::Ctl::ticker("$dir/tstp"));
Lease::Ctl::ticks("$dir/tstp");
my ($ticking) = slurp_file("$dir/tstp") =~ /^(\d+)/;
my $state = sub { return join '', map { slurp_file("/proc/$_/stat") =~ /\) (\w)/ } $stopped->{pid}, $ticking };
$stopped->signal('TSTP');
ok(Lease::Ctl::wait_for(sub { $state->() eq 'TT' }), 'TSTP stops the command, and leasectl with it');
my $size = -s "$dir/tstp";
sleep 0.1;
is(-s "$dir/tstp", $size, 'both');
$stopped->signal('CONT');
ok(Lease::Ctl::wait_for(sub { -s "$dir/tstp" > $size }), 'CONT continues both');
$stopped->signal('TERM');
is($stopped->status, 143, 'TERM ends the command');

# Processes that the command leaves in its group end with the run.
my $left = Lease::Ctl::start($node, 'run', 'left', '--grace', '200ms', 'sh', '-c',
	'"$@" & until [ "$(grep -shm 3 . "$5" "$5.child" | wc -l)" = 6 ]; do sleep 0.01; done; exit 3', 'sh',
	Lease::Ctl::ticker("$dir/left", 'fork', 'deaf'));
is($left->status, 3, 'a command that leaves deaf children behind: its status');
cmp_ok(Lease::Ctl::last_tick("$dir/left$_"), '<', time, "no child lives on: left$_") for '', '.child';
free('left');
is_deeply([ Lease::Ctl::processes($node) ], [], 'no process of leasectl is left');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
