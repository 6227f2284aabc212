# leasectl run during failures. If a process is killed or stopped, or a connection is silent, no process of
# the command lives longer than its lease.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Relay;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(time sleep);

my $node = Lease::Node::make('trouble');
Lease::Ctl::make_waiters_block($node);
my $dir = $node->basedir;
my ($host, $port) = ($node->host, $node->port);

sub sql { return $node->safe_psql('postgres', $_[0]) }

sub expiry
{
	my ($name, $server) = @_;
	return ($server // $node)->safe_psql('postgres', "SELECT extract(epoch FROM expiry) FROM leases WHERE name = '$name'");
}

# Starts a ticker under leasectl, and waits until it runs.
sub start
{
	my ($name, $ttl, @args) = @_;
	my $env = ref $args[-1] ? pop @args : {};
	my $run = Lease::Ctl::start($node, 'run', $name, '--ttl', $ttl, '--', Lease::Ctl::ticker("$dir/$name", @args), $env);
	Lease::Ctl::ticks("$dir/$name") or die $run->err;
	Lease::Ctl::ticks("$dir/$name.child") or die $run->err if grep { $_ eq 'fork' } @args;
	return $run;
}

# Returns the guard, which ends the command if leasectl cannot.
sub guard_of
{
	my ($run) = @_;
	return grep { Lease::Ctl::stat_of($_) =~ /\) \w $run->{pid} / } Lease::Ctl::processes($node);
}

# Checks that the ticker (and its child) ended before the lease expired.
sub dead_in_time
{
	my ($test, $name, $expiry) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;

	for my $file (glob "$dir/$name $dir/$name.child")
	{
		next if !-e $file;
		my $left = $expiry - Lease::Ctl::last_tick($file);
		cmp_ok($left, '>', 0, "$test: the command was gone before the TTL" . ($file =~ /child/ ? ', its child, too' : ''));
		note(sprintf '%s: %.3f s before the expiry', $test, $left);
	}
	return;
}

# Resumes a suspended leasectl after the expiry.
sub reports_loss_when_resumed
{
	my ($run, $name, $expiry) = @_;
	is($run->ends(0), 0, "$name: leasectl itself is still stopped");
	sleep 0.01 while time < $expiry + 0.2;
	$run->signal('CONT');
	is($run->status, 76, "$name: after CONT, it reports the lost lease");
	# If leasectl was stopped during a renewal, it reports how long the renewal took.
	like($run->err, qr/\Aleasectl: lost the lease "$name", [^\n]*\n(?:leasectl: (?:\d+ renewals?,|no renewal succeeded,|warning: the TTL) [^\n]*\n)*\z/, "$name: and no release");
	return;
}

# A release that ignored the expiry would wait 5 seconds for the server, so the limit is below that.
sub gives_up_at_expiry
{
	my ($run, $name, $expiry) = @_;
	is($run->status, 76, "$name: status 76");
	like($run->err, qr/lost the lease "$name"/, "$name: with a message");
	my $last_message_at = (Time::HiRes::stat("$run->{base}.err"))[9];
	cmp_ok($last_message_at - $expiry, '<', 3.5, "$name: leasectl does not wait for the server after the expiry");
	return;
}

# Commands that ignore TERM work until KILL, which precedes the expiry by a fiftieth of the TTL. A busy machine can stall
# for 100 ms, so they get the TTL with the largest margin, 500 ms. They lose their own server now, and are checked below.
my $deaf_ttl = 25;
my $deaf_node = Lease::Node::make('deaf');
my $deaf_relay = Lease::Relay->new($deaf_node);
my %partitioned = (PGHOST => '127.0.0.1', PGPORT => $deaf_relay->{port});
system_or_bail(qw(c++ -shared -fPIC -o), "$dir/endless_search.so", "$FindBin::Bin/endless_search.cpp", '-ldl');
my %endless = (LD_PRELOAD => "$dir/endless_search.so", ENDLESS_SEARCH => "$dir/endless", ASAN_OPTIONS => 'verify_asan_link_order=0');
my @as_step = $ENV{LEASECTL_PORTABLE} ? () : ('sh', '-c', 'timeout 300 "$@"; exit', 'sh');
my %deaf;
for my $case (
	[ gone_deaf => {} ],
	[ stopped_deaf => \%partitioned ],
	[ silent_deaf => \%partitioned ],
	[ searching => \%endless ],
	[ searching_step => \%endless, @as_step ],
	[ searching_guard => { %endless, %partitioned }, @as_step ])
{
	my ($name, $env, @wrapper) = @$case;
	$deaf{$name} = Lease::Ctl::start($deaf_node, 'run', $name, '--ttl', $deaf_ttl, '--', @wrapper, Lease::Ctl::ticker("$dir/$name", 'deaf'), $env);
	Lease::Ctl::ticks("$dir/$name") or die $deaf{$name}->err;
}
append_to_file($endless{ENDLESS_SEARCH}, '');
$deaf{$_}->signal('STOP') for qw(stopped_deaf searching_guard);
$deaf_relay->order('freeze');
$deaf_node->stop('immediate');
my $deaf_expired_by = time + $deaf_ttl;

# One server accepts connections and does not answer, and another one refuses them. The results are checked
# below.
sql('CREATE DATABASE locked');
$node->safe_psql('locked', 'CREATE EXTENSION lease');
my $lock = $node->background_psql('locked');
$lock->query_safe('BEGIN; LOCK TABLE dist_lock');
my $unanswered = Lease::Ctl::start($node, 'run', 'unanswered', '--ttl', '1h', 'true', { PGDATABASE => 'locked' });
my $refused = Lease::Ctl::start($node, 'run', 'refused', '--wait', 'forever', 'true', { PGDATABASE => 'nowhere' });

# leasectl is killed, by a search for its name or for its arguments.
my $run = start('killed', '3s', 'fork');
my ($guard) = guard_of($run);
unlike(slurp_file("/proc/$guard/cmdline"), qr/leasectl|killed/, 'pkill -f does not take the guard for leasectl');
my @kinds = sort map { readlink($_) =~ /\[(signalfd|timerfd)\]/ } glob "/proc/{$run->{pid},$guard}/fd/*";
if ($ENV{LEASECTL_PORTABLE})
{
	is(slurp_file("/proc/$guard/comm"), "leasectl\n", 'the portable guard keeps the name of the program, as the manual warns');
	is("@kinds", '', 'the portable build uses neither signalfd nor timerfd');
}
else
{
	is(slurp_file("/proc/$guard/comm"), "lease-guard\n", 'nor does pkill');
	like("@kinds", qr/^signalfd timerfd/, 'on Linux, leasectl uses signalfd and timerfd');
}
$run->signal('KILL');
is($run->status, 'killed by 9', 'kill -9 of leasectl');
dead_in_time('kill -9', 'killed', expiry('killed'));
ok(Lease::Ctl::wait_for(sub { !Lease::Ctl::is_alive($guard) }), 'and the guard does not stay');
$run = start('deaf', '3s', 'deaf', 'fork');
$run->signal('KILL');
is($run->status, 'killed by 9', 'kill -9 of leasectl, with a command that ignores TERM');
dead_in_time('kill -9, deaf', 'deaf', expiry('deaf'));
$run = start('job', '2s', 'fork');
kill KILL => -$run->{pid};
is($run->status, 'killed by 9', "kill -9 of leasectl's whole group");
dead_in_time('kill -9 of the group', 'job', expiry('job'));

# The guard is killed and replaced, and the command continues.
$run = start('unguarded', '3s');
($guard) = guard_of($run);
kill KILL => $guard;
ok(Lease::Ctl::wait_for(sub { grep { $_ != $guard } guard_of($run) }),
	'a guard that is killed is replaced');
$run->signal('KILL');
is($run->status, 'killed by 9', 'and leasectl after it');
dead_in_time('kill -9 after the guard', 'unguarded', expiry('unguarded'));

# leasectl is stopped, and loses its session. The network drops all packets.
my ($relay, $relay_port) = Lease::Relay::start($node);
my ($nat, $nat_port) = Lease::Relay::start($node);
my %by_relay = (PGHOST => '127.0.0.1', PGPORT => $relay_port);
my $stopped = start('stopped', '3s', 'fork');
my $silent = start('silent', '4s', 'fork', \%by_relay);
my $forgotten = start('forgotten', '4s', { %by_relay, PGPORT => $nat_port });
my $terminated = start('terminated', '4s', { PGAPPNAME => 'terminated' });
my $first_token = sql(q{SELECT token FROM leases WHERE name = 'terminated'});
$stopped->signal('STOP');
kill USR1 => $relay;
kill USR2 => $nat;
is(sql(q{SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE application_name = 'terminated'}), 1,
	'a session of leasectl is terminated');
dead_in_time('stopped', 'stopped', expiry('stopped'));
reports_loss_when_resumed($stopped, 'stopped', expiry('stopped'));
gives_up_at_expiry($silent, 'silent', expiry('silent'));
dead_in_time('silent', 'silent', expiry('silent'));
for my $survivor ($forgotten, $terminated)
{
	sleep 0.01 while time - $survivor->{began} < 6;
	ok(!$survivor->ends(0), 'the command continues for longer than a TTL');
	like($survivor->err, qr/could not renew, retrying: .*\nleasectl: renewed again, so the lease is still held; the earlier error was: /, 'a new connection was made');
	$survivor->signal('TERM');
	is($survivor->status, 143, 'until it is ended');
}
is(sql(q{SELECT token FROM leases WHERE name = 'terminated'}), $first_token, 'as the same tenure');
is(sql(q{SELECT count(*) FROM leases WHERE state = 'free' AND last_end = 'released' AND name IN ('forgotten', 'terminated')}),
	2, 'which was released at the end');

$unanswered->ends(30);    # now, because the next steps would count as its time

# leasectl has no descriptor left when it has to reconnect. The command continues until there is one again.
my $full = Lease::Ctl::start($node, 'run', 'full', '--ttl', '10s', '--verbose', '--', Lease::Ctl::ticker("$dir/full"), { PGAPPNAME => 'full' });
Lease::Ctl::ticks("$dir/full") or die $full->err;
is(system('prlimit', '--pid', $full->{pid}, '--nofile=5:'), 0, 'no more descriptors');
sql(q{SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'full'});
ok(Lease::Ctl::wait_for(sub { $full->err =~ /retrying: could not create a pipe/ }), 'leasectl reports the reason') or diag($full->err);
ok(!$full->ends(0), 'the command continues');
is(system('prlimit', '--pid', $full->{pid}, '--nofile=1024:'), 0, 'descriptors again');
ok(Lease::Ctl::wait_for(sub { $full->err =~ /renewed again, so the lease is still held; the earlier error was: / }), 'a new connection was made') or diag($full->err);
$full->signal('TERM');
is($full->status, 143, 'until it is ended');

# The answer to a release is lost. The next release returns false, because the lease is free already.
my ($mute, $mute_port) = Lease::Relay::start($node);
my $answerless = Lease::Ctl::start($node, 'run', 'answerless', 'sh', '-c', "echo >'$dir/begun'; until [ -e '$dir/done' ]; do sleep 0.02; done",
	{ PGHOST => "127.0.0.1,$host", PGPORT => "$mute_port,$port" });
Lease::Ctl::wait_for(sub { -e "$dir/begun" }) or die $answerless->err;
kill HUP => $mute;
append_to_file("$dir/done", '');
$node->poll_query_until('postgres', q{SELECT state = 'free' FROM leases WHERE name = 'answerless'});
kill TERM => $mute;
waitpid $mute, 0;
is($answerless->status, 0, 'a release whose answer is lost does not count as a lost lease');

# TERM arrives while leasectl confirms a grant after a long wait. The server can no longer cancel the
# confirmation.
sql(q{SELECT lease_try('late', 'other', '1 hour')});
my $late = Lease::Ctl::start($node, 'run', 'late', '--ttl', '6s', '--wait', '1min', 'true', { PGAPPNAME => 'late' });
$node->poll_query_until('postgres', q{SELECT count(*) = 1 FROM lease_waiters});
my $backend = sql(q{SELECT pid FROM pg_stat_activity WHERE application_name = 'late'});
sleep 2.1;    # more than a third of the TTL
$late->signal('STOP');
sql(q{SELECT lease_break('late')});
$node->poll_query_until('postgres', "SELECT state = 'idle' FROM pg_stat_activity WHERE pid = $backend");
kill STOP => $backend;
$late->signal('CONT');
Lease::Ctl::wait_for(sub { slurp_file("/proc/$late->{pid}/stat") =~ /\) S/ });    # it has sent the confirmation
$late->signal('TERM');
ok(Lease::Ctl::wait_for(sub { slurp_file("/proc/$backend/status") =~ /^ShdPnd:.*[2367abef]$/m }), 'the server is asked to cancel');
kill CONT => $backend;
is($late->status, 143, 'TERM while the grant is confirmed: the command is not run');
is(sql(q{SELECT state FROM leases WHERE name = 'late'}), 'free', 'and the lease is released');

is($unanswered->status, 69, 'without --wait, a server that does not answer: status 69');
# The timeout of 10 seconds per request is the subject here, and the limit allows for two requests.
cmp_ok($unanswered->{took}, '<', 25, 'long before the TTL is over');
$lock->quit;
$refused->signal('TERM');
is($refused->status, 143, 'with --wait, a server that refuses is tried until the end');
my $tries = () = slurp_file($node->logfile) =~ /database "nowhere" does not exist/g;
cmp_ok($tries, '<', 1.5 * $refused->{took}, 'less and less often');

# A wait for a lease also survives the restart.
sql(q{SELECT lease_try('busy', 'other', '1 hour')});
my $waiting = Lease::Ctl::start($node, 'run', 'busy', '--wait', '1min', 'true');

# The server restarts, which takes two seconds.
my $survivor = start('restart', '15s', 'fork');
$node->poll_query_until('postgres', q{SELECT count(*) = 1 FROM lease_waiters});
my $tired = Lease::Ctl::start($node, 'run', 'busy', '--wait', '2s', 'true');
Lease::Ctl::wait_for(sub { $tired->ends(0) || sql(q{SELECT count(*) FROM lease_waiters}) == 2 });
$first_token = sql(q{SELECT token FROM leases WHERE name = 'restart'});
my $renewed = sql(q{SELECT renewed_at FROM leases WHERE name = 'restart'});
$node->stop('fast');
sleep 2;
$node->start;
ok($node->poll_query_until('postgres', "SELECT renewed_at > '$renewed' FROM leases WHERE name = 'restart'"),
	'a restart of 2 s: the lease is renewed after it');
ok(!$survivor->ends(0), 'the command survives');
is(sql(q{SELECT token FROM leases WHERE name = 'restart'}), $first_token, 'in the same tenure');
$tired->ends(30);
sql(q{SELECT lease_break('busy')});
is($waiting->status, 0, 'the waiting run gets the lease after the restart');
like($tired->status, qr/^(69|75)$/, 'the other run ends after its wait');

# The server stops for good.
my $lost = start('gone', '4s', 'fork');
$node->stop('immediate');
my $none = Lease::Ctl::start($node, 'run', 'none', '--wait', '1s', 'true');
is($none->status, 69, 'a server that is not there during the wait: status 69');
cmp_ok($none->{took}, '>=', 1, 'when the wait is over');
is($lost->status, 76, 'a server that goes for good: status 76');
like($lost->err, qr/lost the lease "gone", ending the command: connection to server/, 'and the reason');
is($survivor->status, 76, 'the command that survived the restart is ended, too');

kill TERM => $relay, $nat;
waitpid $_, 0 for $relay, $nat;
$node->start;
dead_in_time("server gone: $_", $_, expiry($_)) for qw(gone restart);

# The commands that ignore TERM have stopped working in time, even if a search of /proc outlasted the lease.
sleep 0.01 while time < $deaf_expired_by;
unlink $endless{ENDLESS_SEARCH};
$deaf_node->start;
dead_in_time($_, $_, expiry($_, $deaf_node)) for sort keys %deaf;
reports_loss_when_resumed($deaf{$_}, $_, expiry($_, $deaf_node)) for qw(stopped_deaf searching_guard);
gives_up_at_expiry($deaf{$_}, $_, expiry($_, $deaf_node)) for qw(gone_deaf silent_deaf);
is($deaf{$_}->status, 76, "$_: status 76") for qw(searching searching_step);
is_deeply([ Lease::Ctl::processes($node) ], [], 'no process of leasectl is left');
$deaf_relay->stop;
$deaf_node->stop;

Lease::Node::unhurt($node);
$node->stop;
done_testing();
