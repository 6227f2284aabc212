# Behind a transaction pooler, leasectl run waits by polling with a place. It keeps its turn, and occupies no connection.
# On the hosted script, it also polls on a direct connection.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use JSON::PP;
use Lease::Clients;
use Lease::Ctl;
use Lease::Node;
use Lease::Pooler;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep);

plan skip_all => 'pgbouncer is not installed' if !Lease::Clients::works('pgbouncer', '--version');

my $node = Lease::Node::make('polling', track_commit_timestamp => 'on');
my $dir = $node->basedir;
my $look = Lease::Session->connect($node);
$look->must('CREATE ROLE app LOGIN');
my $app = Lease::Session->connect($node, user => 'app');
my $pooler = Lease::Pooler->start($node, transaction => 2, user => 'app');
my %pooled = (PGPORT => $pooler->port, PGDATABASE => 'transaction');
my %direct = (PGUSER => 'app');

sub hold { my (@names) = @_; return $app->must("SELECT lease_try(n, 'holder', '1 h') FROM unnest('{@{[ join ',', @names ]}}'::text[]) AS n") }
sub release { my ($name) = @_; return $app->must("SELECT lease_release('$name', 'holder')") }
sub lease { my ($name, $columns) = @_; return $look->must("SELECT $columns FROM leases WHERE name = '$name'") }
sub queue { my ($name, $columns) = @_; return $look->must("SELECT $columns FROM lease_waiters WHERE name = '$name' AND kind = 'acquire'") }
sub order { my ($name) = @_; return join ' ', split /\n/, slurp_file("$dir/$name") }

sub results
{
	my (@runs) = @_;
	return join ' ', map { $_->status . $_->err } @runs;
}

sub await_waiters
{
	my ($name, $count) = @_;
	Lease::Ctl::wait_for(sub { queue($name, 'count(*)') == $count }) or die "$name does not have $count waiters";
	return;
}

# Starts a run, and returns when it is in the queue. Its command adds the label to the order of that name.
sub waiter
{
	my ($name, $label, $route, @options) = @_;
	my $ahead = queue($name, 'count(*)');
	my $run = Lease::Ctl::start($node, 'run', $name, qw(--wait 2min), @options, 'sh', '-c', "echo $label >>'$dir/$name'", $route);
	await_waiters($name, $ahead + 1);
	return $run;
}

subtest 'five waiters behind a pool of two' => sub {
	hold('five');
	my @runs = map { waiter('five', $_, \%pooled, $_ % 2 ? qw(--note address) : ()) } 1 .. 5;
	is(queue('five', 'count(pid)'), 0, 'none of them blocks');
	is(join('|', Lease::Ctl::run($node, qw(run bystander echo ran), \%pooled)), "0|ran\n|", 'another job gets a connection');
	is(decode_json((Lease::Ctl::run($node, qw(ls five --json), \%pooled))[1])->[0]{waiters}, 5, 'ls counts them');
	is_deeply([ map { [ @$_{qw(position pid)} ] } @{ decode_json((Lease::Ctl::run($node, qw(waiters five --json), \%pooled))[1]) } ],
		[ map { [ $_, undef ] } 1 .. 5 ], 'waiters lists them without a PID');
	like((Lease::Ctl::run($node, qw(waiters five)))[1], qr/^five +acquire +5 +- +\d/m, 'also in its table');
	release('five');
	is(results(@runs), '0 0 0 0 0', 'all get the lease');
	is(order('five'), '1 2 3 4 5', 'in the order of their arrival');
};

for my $case ([ one_pooled => \%direct, \%pooled, \%direct ], [ one_direct => \%pooled, \%direct, \%pooled ])
{
	my ($name, @routes) = @$case;
	hold($name);
	my @runs = map { waiter($name, $_, $routes[$_]) } 0 .. 2;
	is(queue($name, 'count(pid)'), $ENV{HOSTED} ? 0 : scalar(grep { $_ == \%direct } @routes), "$name: only direct waiters of the extension block");
	release($name);
	is(results(@runs) . ', ' . order($name), '0 0 0, 0 1 2', "$name: pooled and direct waiters form one queue");
}

subtest 'a pause and a restart of the pooler' => sub {
	hold('paused');
	my @runs = map { waiter('paused', $_, \%pooled, qw(--ttl 3s), $_ == 2 ? qw(--note address) : ()) } 1 .. 3;
	my $arrivals = queue('paused', 'array_agg(since ORDER BY since)');
	my $console = $pooler->console;
	$console->must('PAUSE');
	sleep($ENV{LONG} ? 15 : 5);
	is(queue('paused', 'count(*)'), 0, 'the places lapse during a long pause');
	$console->must('RESUME');
	$console->quit;
	await_waiters('paused', 3);
	is(queue('paused', 'array_agg(since ORDER BY since)'), $arrivals, 'and are restored after it');
	is(join('', map { $_->err } @runs), '', 'no waiter reports a failure');
	unlike(slurp_file("$pooler->{base}.log"), qr/cancel request/, 'or cancels its poll');

	$pooler->restart;
	Lease::Ctl::wait_for(sub { $_->err =~ /retrying/ }) or die 'a waiter has missed the restart' for @runs;
	my $clients = $pooler->console;
	Lease::Ctl::wait_for(sub { (() = $clients->must('SHOW CLIENTS') =~ /\|transaction\|/g) == 3 }) or die 'a waiter does not reconnect';
	await_waiters('paused', 3);
	is(queue('paused', 'array_agg(since ORDER BY since)'), $arrivals, 'the places also outlast a restart');
	release('paused');
	is(join(' ', map { $_->status } @runs) . ', ' . order('paused'), '0 0 0, 1 2 3', 'the waiters get the lease in order');
};

subtest 'a hand-over' => sub {
	hold('passed');
	my @runs = (waiter('passed', 'first', \%pooled), waiter('passed', 'second', \%pooled));
	is((Lease::Ctl::run($node, qw(hand-over passed holder), \%pooled))[0], 0, 'the holder hands over');
	is(results(@runs) . ', ' . order('passed'), '0 0, first second', 'to the first waiter');
	is(lease('passed', 'grants'), 3, 'which runs in that tenure');

	hold('named');
	@runs = (waiter('named', 'first', \%pooled), waiter('named', 'chosen', \%pooled, qw(--owner chosen --note address)));
	is((Lease::Ctl::run($node, qw(hand-over named holder --to chosen), \%pooled))[0], 0, 'the holder names a successor');
	is(results(@runs) . ', ' . order('named'), '0 0, chosen first', 'which overtakes the first waiter');
	is(lease('named', 'grants'), 3, 'and runs in that tenure');
};

subtest 'a list of names' => sub {
	hold(qw(list list2));
	my @runs = (waiter('list', 'both', \%pooled, qw(--also list2 --note address)), waiter('list', 'one', \%pooled));
	release('list');
	is(results($runs[1]), 0, 'a list does not keep a free lease from others');
	await_waiters('list2', 1);
	is(queue('list2', 'count(pid)'), 0, 'it polls at the lease that is in its way');
	push @runs, waiter('list2', 'later', \%pooled);
	release('list2');
	is(results(@runs), '0 0 0', 'all get their leases');
	is(lease('list2', q{last_owner <> (SELECT last_owner FROM leases WHERE name = 'list')}), 't', 'the list before a later waiter');
};

subtest 'a note commits together with the grant of a poll' => sub {
	hold('noted');
	my $run = Lease::Ctl::start($node, qw(run noted --wait 2min --ttl 1h --note address), Lease::Ctl::until_file("$dir/end"), \%pooled);
	await_waiters('noted', 1);
	release('noted');
	$run->prints(qr/^on$/) or die $run->err;
	is($look->must("SELECT n.note, pg_xact_commit_timestamp(l.xmin) = pg_xact_commit_timestamp(n.xmin)
		FROM dist_lock AS l JOIN dist_lock_note AS n USING (name) WHERE name = 'noted'"), 'address|t', 'both have one commit');
	append_to_file("$dir/end", '');
	is(results($run), 0, 'the run succeeds');
};

# As doc/semaphores.md describes, the callers queue for an extra lease, and only its holder tries the slots.
subtest 'a fair semaphore' => sub {
	append_to_file("$dir/slot", <<'END');
until psql -XAtc "SELECT lease_try_any('{slot1,slot2}', 'caller $1', '1 h')" | grep slot; do sleep 0.05; done
echo "$1" >>"$2"
END
	my $caller = qq{slot=\$(leasectl run turnstile --wait 2min sh '$dir/slot' \$0 '$dir/turnstile') &&
		psql -XAtc "SELECT lease_release('\$slot', 'caller \$0')"};
	hold(qw(slot1 slot2));
	my @callers;
	for my $number (1 .. 5)
	{
		push @callers, Lease::Ctl::start_program($node, 'sh', '-c', $caller, $number, \%pooled);
		Lease::Ctl::wait_for(sub { lease('turnstile', q{state = 'held' AND waiters = } . ($number - 1)) eq 't' }) or die "caller $number does not wait";
	}
	ok(!-e "$dir/turnstile", 'nobody enters while the slots are taken');
	release($_) for qw(slot1 slot2);
	is(results(@callers) . ', ' . order('turnstile'), '0 0 0 0 0, 1 2 3 4 5', 'then all callers get a slot, in order');
};

subtest 'a waiter that leaves' => sub {
	hold('left');
	for my $options ([], [qw(--owner me)], [qw(--also free)], [qw(--note address)])
	{
		is(results(Lease::Ctl::start($node, qw(run left --wait 300ms), @$options, 'true', \%pooled)), 75, "run @$options: the wait ends silently");
		is(queue('left', 'count(*)'), 0, 'and its place is gone');
		my $run = waiter('left', 'never', \%pooled, @$options);
		$run->signal('TERM');
		is($run->status . queue('left', 'count(*)'), '1430', 'so is it after a signal');
	}

	my $unaware = waiter('left', 'never', \%pooled, qw(--owner unaware));
	$unaware->signal('STOP');
	is($app->must(q{SELECT lease_hand_over('left', 'holder', 'unaware')}), 't', 'a suspended waiter is handed the lease');
	$unaware->signal($_) for qw(TERM CONT);
	is($unaware->status . lease('left', 'state'), '143free', 'and releases it if a signal comes first');

	hold('left');
	my @killed = map { waiter('left', 'killed', $_) } \%pooled, $ENV{HOSTED} ? \%direct : ();
	my $next = waiter('left', 'next', \%pooled);
	$_->signal('KILL') for @killed;
	$_->status for @killed;
	release('left');
	is(results($next) . ', ' . order('left'), '0, next', 'the place of a killed waiter lapses');
};

subtest 'two runs with one owner' => sub {
	my @twin = qw(run twins --owner twin --wait 2min);
	hold('twins');
	my @runs = map { Lease::Ctl::start($node, @twin, Lease::Ctl::until_file("$dir/twins"), \%pooled) } 1, 2;
	await_waiters('twins', 1);
	is($app->must(q{SELECT lease_hand_over('twins', 'holder', 'twin')}), 't', 'the lease is handed over to that owner');
	Lease::Ctl::wait_for(sub { grep { $_->out } @runs }) or die 'no run starts';
	await_waiters('twins', 1);
	my $token = lease('twins', 'token');
	is(results(Lease::Ctl::start($node, @twin, qw(--wait 300ms true), \%pooled)), 75, 'a third run gives up');
	is(lease('twins', 'state, token'), "held|$token", "without releasing its twin's lease");
	is(join('', map { $_->out } @runs), "on\n", 'only one run has started');
	append_to_file("$dir/twins", '');
	is(results(@runs) . ', ' . lease('twins', 'grants'), '0 0, 3', 'the other one follows in a new tenure');
};

subtest 'a role that may not poll blocks' => sub {
	$look->must('REVOKE EXECUTE ON FUNCTION lease_poll FROM PUBLIC');
	hold('denied');
	my $run = waiter('denied', 'ran', \%pooled);
	is(queue('denied', 'count(pid)'), 1, 'it has a session');
	release('denied');
	is(results($run), 0, 'and gets the lease');
	$look->must('GRANT EXECUTE ON FUNCTION lease_poll TO PUBLIC');
};

subtest 'an update from 1.10' => sub {
	plan skip_all => 'it needs the extension, and installs the hosted script itself' if $ENV{HOSTED};
	$look->must('CREATE DATABASE old');
	$node->safe_psql('old', q{CREATE EXTENSION lease VERSION '1.10'; SELECT lease_try('old', 'holder', '1 h')});
	my $old_pooler = Lease::Pooler->start($node, transaction => 2, database => 'old');
	my %old = (%pooled, PGPORT => $old_pooler->port);
	my $run = Lease::Ctl::start($node, qw(run old --wait 2min true), \%old);
	ok($node->poll_query_until('old', q{SELECT count(pid) = 1 FROM lease_waiters WHERE since < now() - interval '2.5 s'}), 'before it, a waiter blocks in one call');
	$run->signal('TERM');
	is(results($run), 143, 'until a signal');

	# The server fails in the same way if a process has loaded the library of 1.10.
	$node->safe_psql('old', q{ALTER EXTENSION lease UPDATE; UPDATE pg_proc SET prosrc = 'missing' WHERE proname = 'lease_poll'});
	is(results(Lease::Ctl::start($node, qw(run free --wait 2min true), \%old)), 0, 'with an old library, a run gets a free lease');
	like(results(Lease::Ctl::start($node, qw(run old --wait 2min true), \%old)),
		qr/^69leasectl: could not find function .* reconnect the pooler's server connections/, 'and a waiter says what to do');
	$old_pooler->stop;
};

$pooler->stop;
Lease::Node::unhurt($node);
$node->stop;
done_testing();
