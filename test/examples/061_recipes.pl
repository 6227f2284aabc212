# Runs the recipes in examples/, and checks their effects.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Examples;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('recipes');
my $look = Lease::Session->connect($node);
my $dir = $node->basedir . '/here';
mkdir $dir or die $!;

local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
delete @ENV{qw(PGUSER PGAPPNAME)};

# Creates a file for the recipes. It is executable if it begins like a program.
sub file { my ($name, $text) = @_; return write_executable("$dir/$name", $text) }

# Returns the lines of a file so far.
sub lines { my ($name) = @_; return -e "$dir/$name" ? split /\n/, slurp_file("$dir/$name") : (); }

# Starts shell commands on a machine of that name.
sub start
{
	my ($host, $lines, %env) = @_;
	my $p = { out => '', err => '' };

	mkdir "$dir/$host";
	file("$host/hostname", "#!/bin/sh\necho $host\n") if !-e "$dir/$host/hostname";
	local @ENV{ 'PATH', keys %env } = ("$dir/$host:$ENV{PATH}", values %env);
	$p->{run} = IPC::Run::start([ 'bash', '-c', "cd '$dir' || exit\n$lines" ], '<', \undef, '>', \$p->{out}, '2>', \$p->{err});
	return $p;
}

# Returns their exit statuses.
sub status { my ($p) = @_; $p->{run}->finish; return $p->{run}->full_result >> 8; }

sub statuses { return join ' ', sort map { status($_) } @_; }

# Ends a leader with its process group, which would otherwise continue after the test.
sub end
{
	kill TERM => map { -$_ } map { lines("pid-$_") } @_;
	return;
}
END { local $?; end('node-a', 'node-b') }

sub until_true
{
	my ($condition) = @_;
	for (1 .. 3000)
	{
		return 1 if $condition->();
		sleep 0.01;
	}
	return 0;
}

# A migration. One node builds the index while the others wait, although an earlier run has left a part of it.
{
	my ($every_node, $migrate) = examples('migration/start.sh', 'migration/migrate');
	file('migrate', $migrate);
	$look->must($_) for 'CREATE TABLE events (at timestamptz NOT NULL, what text)', 'CREATE INDEX events_at ON events (at)',
	  q{UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'events_at'::regclass};
	$look->must(q{SELECT 1/lease_try('migrations', 'before', '1 h')::int});
	my @nodes = map { start($_, $every_node) } qw(node-a node-b node-c);
	queued($look, 3);
	$look->must(q{SELECT lease_release('migrations', 'before')});
	is(statuses(@nodes), '0 0 0', 'migration: all nodes go on');
	is(join('', map { $_->{err} =~ s/.*already exists, skipping\n//gr } @nodes), '', 'without other messages than the notices of psql');
	is($look->must(q{SELECT indisvalid FROM pg_index WHERE indrelid = 'events'::regclass}), 't', 'the index is there, and valid');
	is($look->must(q{SELECT grants, takeovers FROM leases WHERE name = 'migrations'}), '4|0', 'each had its turn');

	# One node is killed during the migration. Nothing in the server blocks the next node.
	file('migrate', "#!/bin/sh\necho \$\$ >migrating\nexec ./whole-migrate\n");
	file('whole-migrate', $migrate);
	$look->must('DROP INDEX events_at');
	my $reader = Lease::Session->connect($node);
	$reader->must($_) for 'BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT 1';
	my $building = q{SELECT count(*) = 1 FROM pg_stat_activity WHERE query ~ '^CREATE INDEX CONCURRENTLY' AND wait_event = 'virtualxid'};
	my $ended = start('node-a', $every_node);
	eventually($look, $building, 30) or die 'no index is built';
	kill KILL => lines('migrating');
	is(status($ended), 137, 'a migration is ended in the middle');
	ok(eventually($look, $building =~ s/= 1/= 0/r, 10), 'and in the server, too');
	my $heir = start('node-b', $every_node);
	ok(eventually($look, $building, 30), 'the next one builds it anew');
	$reader->quit;
	is(status($heir), 0, 'to the end');
	is($look->must(q{SELECT indisvalid FROM pg_index WHERE indrelid = 'events'::regclass}), 't', 'and it is valid');

	my $program = Lease::Session->connect($node);
	my ($acquire, $attach, $release) = split /\n/, (examples('migration/attach.sql'))[0];
	like($program->must($acquire), qr/^\d+$/, 'from a program: the lease');
	is($program->must($attach), 't', 'bound to its connection');
	is($program->must($release), 't', 'and held until its release');
	$program->quit;
}

# A leader, its successor, and a follower.
{
	my ($leader) = examples('leader/supervisord.conf') =~ /^command=(.*)/m;
	my $follower = examples('leader/follow.sh');
	file('lead', "#!/bin/sh\nhostname >>led\necho held \$LEASE_OWNER >>owners\nexec sleep 1000\n");
	file('follow', "#!/bin/sh\necho \"\$1 \$2\" >>followed\n");
	# Like a supervisor that signals both its child and the group, this script makes leasectl get TERM twice.
	file('supervise', "trap 'kill \$!; wait \$!' TERM\n$leader & wait \$!\n");
	my $follow = start('proxy', $follower);
	my $run = 'setsid bash supervise & echo $! >>pid-$(hostname); wait';
	my $one = start('node-a', $run);
	ok(until_true(sub { join(' ', lines('led')) eq 'node-a' }), 'leader: the first one leads');
	my @twins = map { start('node-b', $run) } 1, 2;
	queued($look, 2);
	end('node-a');
	ok(until_true(sub { join(' ', lines('led')) eq 'node-a node-b' }), 'it ends: the next one leads');
	$one->{run}->finish;
	ok(until_true(sub { my @seen = grep { /held/ } lines('followed'); @seen == 2 && "@seen" eq join ' ', lines('owners') }), 'a follower saw both')
	  or diag(join "\n", lines('followed'));
	queued($look, 1);
	is(join(' ', lines('led')), 'node-a node-b', 'once, though it runs there twice');
	my ($watch, $owner) = split /\n/, (examples('leader/watch.sql'))[0];
	is($look->must($watch), $look->must(q{SELECT token FROM leases WHERE name = 'leader'}), 'so does a program');
	is('held ' . $look->must($owner), (lines('owners'))[1], 'with the name');
	end('node-b');
	$_->{run}->finish for @twins;
	$follow->{run}->kill_kill;
	is($look->must(q{SELECT state, takeovers FROM leases WHERE name = 'leader'}), 'free|0', 'without nodes there is no leader');
}

# A follower finds the address of the leader as soon as it sees the leader. Then a new version takes over.
{
	my ($lead, $follow) = examples('leader/announce.sql', 'leader/address.sql');
	my ($watch, $address) = $follow =~ /^([A-Z].*)$/mg;
	my ($old, $new, $follower) = map { Lease::Session->connect($node) } 1 .. 3;
	waiting($look, $follower, $watch);
	$old->must($lead);
	my $token = $follower->got(10);
	is($follower->must($address), '10.0.0.7:8080', 'address of the leader: a follower sees it');
	waiting($look, $follower, $watch =~ s/NULL/$token/r);

	my $wait = q{CALL lease_acquire('leader', 'node-b', '10 s')};
	waiting($look, $new, $wait);
	is($old->must((examples('leader/hand-over.sql'))[0]), 't', 'rolling deployment: the old version hands over');
	my $next = $new->got(10);
	cmp_ok($next, '>', $token, 'the new version leads');
	# The follower may see the moment between the two tenures. Its loop then waits for the next holder.
	is($follower->got(10) || $follower->must($watch), $next, 'the follower sees that');
	is($follower->must($address), '', 'and no longer finds the old address');
	$new->must(q{SELECT lease_release('leader', 'node-b')});
	$_->quit for $old, $new, $follower;
}

# Worker slots. The imports run until the test has seen all of them.
{
	my ($script) = examples('psql/import.sql');
	file('import.sql', $script);
	file('import_one.sql', "INSERT INTO imports VALUES (:'slot');\nSELECT pg_advisory_lock_shared(1);\n");
	$look->must('CREATE TABLE imports (slot text)');
	$look->must('SELECT pg_advisory_lock(1)');
	my ($command) = $script =~ /run as: (.*)/;
	my @nodes = map { start("node-$_", "$command -q -At") } 'a' .. 'd';
	ok(until_true(sub { $_->{run}->pump_nb for grep { $_->{run}->pumpable } @nodes; 2 == grep { $_->{out} =~ /both slots/ } @nodes }),
		'slots: of four two find both taken');
	ok(eventually($look, q{SELECT string_agg(slot, ' ' ORDER BY slot) = 'import-1 import-2' FROM imports}, 10), 'the other two import, one in each');
	$look->must('SELECT pg_advisory_unlock(1)');
	is(statuses(@nodes), '0 0 0 0', 'all end well');
	my $free = q{SELECT count(*) = 2 FROM leases WHERE name LIKE 'import-%' AND state = 'free' AND last_end = 'released'};
	ok(eventually($look, $free, 10), 'and both are free');
	file('import_one.sql', 'SELECT 1/0;');
	is(status(start('node-a', $command)), 3, 'an import that fails ends with an error');
	ok(eventually($look, $free, 10), 'and its slot is free, too');
}

# Once a minute.
{
	my ($script) = examples('psql/tick.sql');
	file('tick.sql', $script);
	$look->must('CREATE TABLE ticks (at timestamptz DEFAULT clock_timestamp())');
	my ($command) = $script =~ /run as: (.*)/;
	is(statuses(map { start("node-$_", $command) } 'a' .. 'e'), '0 0 0 0 0', 'once a minute: all nodes end well');
	is(status(start('node-f', $command)), 0, 'so does one that is late');
	is($look->must('SELECT count(*) FROM ticks'), 1, 'and it ran once');
	is($look->must(q{SELECT state, expiry - acquired_at FROM leases WHERE name = 'tick'}), 'cooling|00:00:55', 'for this minute');
}

# A batch job.
{
	my ($tables) = examples('batch/tables.sql');
	my ($program, $run) = examples('batch/send-invoices', 'batch/start.sh');
	file('send-invoices', $program);
	$look->must($_) for grep { /\w/ } split /;\n/, $tables;
	my $unsent = 'SELECT count(*) FILTER (WHERE sent IS NULL), count(DISTINCT sent) > 2000 FROM invoice';
	$look->must('INSERT INTO invoice SELECT generate_series(1, 2500)');
	is(status(start('node-a', $run)), 0, 'batch job: ends well');
	is($look->must($unsent), '0|t', 'all is sent');
	my $old = $look->must(q{SELECT token FROM leases WHERE name = 'invoices'});
	$look->must('TRUNCATE invoice');
	$look->must('INSERT INTO invoice SELECT generate_series(1, 2500)');
	my $late = start('node-a', './send-invoices', LEASE_TOKEN => $old);
	is(status($late), 3, 'one that lost its lease stops');
	like($late->{err}, qr/token $old is not the current token/, 'at the fence');
	is($look->query('UPDATE invoice SET sent = now()'), 'LEASE', 'without the fence, writes are refused');
	is($look->must($unsent), '2500|f', 'nothing was sent');
}

# Maintenance.
{
	my ($lines) = examples('psql/maintenance.sh');
	my $good = start('node-a', $lines);
	is(status($good), 0, 'maintenance: done');
	like($good->{out}, qr/REINDEX/, 'to the end');
	ok(eventually($look, q{SELECT state = 'free' AND last_end = 'released' FROM leases WHERE name = 'maintenance'}, 10), 'and released');
	$look->must(q{SELECT 1/lease_try('maintenance', 'other', '1 h')::int});
	my $bad = start('node-b', $lines =~ s/'1 h'/'100 ms'/r);
	isnt(status($bad), 0, 'another node is at it: fails in the end');
	unlike($bad->{out}, qr/REINDEX/, 'and touches nothing');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
