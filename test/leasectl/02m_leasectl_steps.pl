# When leasectl run stops a job, it also stops the steps that have their own process group, as under
# timeout(1), and no other process. The portable build stops only the command's group.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep);

my $node = Lease::Node::make('steps');
my $dir = $node->basedir;
chdir $dir or die $!;

# "perl work NAME OPTION..." writes its PID to the file NAME, and each TERM to NAME.log. It locks NAME.lock
# while it runs. With "deaf" it survives TERM, and with "group=ID" it joins a group, or starts one for 0.
append_to_file('work', <<'END');
my ($name, @options) = @ARGV;
sub append { open my $file, '>>', $_[0] or die $!; print $file $_[1] }
/^group=(\d+)/ and (setpgrp 0, $1 or die $!) for @options;
$0 = "a) Z 1\t(work";    # looks like a zombie to a careless parser
$SIG{HUP} = 'IGNORE';
$SIG{TERM} = sub { append("$name.log", 'TERM '); exit if !grep { /deaf/ } @options };
open my $lock, '>', "$name.lock" or die $!;
flock $lock, 6 or append("$name.log", 'overlap ');
append($name, "$$\n");
select undef, undef, undef, 0.05 until time > $^T + 120;
END

# The real su and runuser need root. Like them, "perl su NAME -c SCRIPT" runs a shell in a new session and catches INT,
# and with -u it does neither. After TERM, it terminates only that shell, and stays for two seconds.
append_to_file('su', <<'END');
use POSIX ();
($0, my $option, my $script) = @ARGV;
my $shell;
$SIG{TERM} = sub { kill TERM => $shell; sleep 2; kill KILL => $shell; exit 143 };
$SIG{INT} = $SIG{TERM} if $option eq '-c';
$shell = fork // die $!;
if (!$shell) { POSIX::setsid() if $option eq '-c'; exec 'bash', '-c', $script }
wait;
END

sub await_true { my ($condition) = @_; return Lease::Ctl::wait_for($condition) || die 'timed out at line ' . (caller)[2] }
sub log_of { my ($name) = @_; return -e "$name.log" ? slurp_file("$name.log") : '' }
sub runs { my ($name) = @_; return Lease::Ctl::is_alive(pid_of($name)) }
sub exits { my ($pid) = @_; return Lease::Ctl::wait_for(sub { !Lease::Ctl::is_alive($pid) }) }

sub pid_of
{
	my ($name) = @_;
	await_true(sub { -s $name });
	return (split /\n/, slurp_file($name))[-1];
}

sub guard_of
{
	my ($run) = @_;
	my ($guard) = grep { Lease::Ctl::stat_of($_) =~ /\) [^Z] $run->{pid} / } Lease::Ctl::processes($node);
	return $guard;
}

# Runs a bash script, in which $0 is the name of the lease, and waits for the file of that name.
sub start
{
	my ($name, $script, @options) = @_;
	my $run = Lease::Ctl::start($node, 'run', $name, '--grace', '500ms', @options, '--', 'bash', '-c', "$script\nexit", $name);
	pid_of($name);
	return $run;
}

sub left_alone
{
	my ($name, $test) = @_;
	ok(runs($name) && log_of($name) eq '', $test);
	kill KILL => pid_of($name);
	return;
}

my $step = 'perl work $0 group=0';
my $until_told = 'until [ -e $0.go ]; do sleep 0.05; done';

subtest 'a command that exits by itself keeps its steps, also after a reload' => sub {
	my $run = start('reload', "trap 'touch \$0.go' HUP; setsid perl work daemon & $step & $until_told 2>/dev/null; true");
	pid_of('daemon');
	$run->signal('HUP');
	is($run->status, 0, 'the command succeeds');
	unlike($run->err, qr/leasectl/, 'nothing is logged');
	left_alone($_, "$_ continues") for qw(reload daemon);

	$run = start('leftover', "($step; true) & until [ -s \$0 ]; do sleep 0.05; done");
	is($run->status, 0, 'a command leaves a subshell behind');
	left_alone('leftover', "the subshell's step continues");
};

subtest 'a process whose parent has exited is left alone' => sub {
	my $run = start('orphan', "trap '' HUP; ($step & exec perl -e '\$SIG{HUP} = sub { exit }; system q{echo ready}; sleep 1 for 1 .. 60'); echo alone; sleep 60");
	$run->prints(qr/ready/);
	$run->signal('HUP');
	ok($run->prints(qr/alone/), 'the parent exits at a reload');
	sleep 0.5;    # until then, the command might still be dying of the HUP
	$run->signal('TERM');
	is($run->status, 143, 'the job is stopped');
	left_alone('orphan', 'the orphan continues');
};

if ($ENV{LEASECTL_PORTABLE})
{
	my $run = start('portable', $step);
	$run->signal('TERM');
	is($run->status, 143, 'the portable build stops the command');
	left_alone('portable', 'but not its step');
	done_testing();
	exit;
}

subtest 'two attempts do not overlap after --timeout' => sub {
	my @runs = map { start('twice', 'timeout 60 perl work $0 deaf', qw(--once k --attempts 2 --wait 30 --timeout 2)) } 1, 2;
	is($_->status, 124, 'the attempt times out') for @runs;
	like(slurp_file('twice'), qr/\A\d+\n\d+\n\z/, 'the step ran twice');
	like(log_of('twice'), qr/\A(?:TERM )+\z/, 'one after the other');
};

for my $case ([ TERM => 143 ], [ INT => 0 ], [ HUP => 129 ], [ USR1 => 138 ])
{
	my ($signal, $status) = @$case;
	subtest "a forwarded $signal stops the step" => sub {
		my $run = start($signal, "trap 'exit 0' INT; $step deaf & wait");
		$run->signal($signal);
		is($run->status, $status, "the exit status is the command's");
		is(log_of($signal), 'TERM ', 'the step got one TERM');
		ok(!runs($signal), 'and KILL');
	};
}

subtest 'after a forwarded signal, the step first gets --grace' => sub {
	my $run = start('grace', "echo \$\$ >shell; $step", qw(--ttl 10min --grace 5min));
	$run->signal('TERM');
	ok(exits(pid_of('shell')), 'the shell exits');
	is($node->safe_psql('postgres', q{SELECT state FROM leases WHERE name = 'grace'}), 'held', 'the lease stays held');
	left_alone('grace', 'the step gets no signal');
	is($run->status, 143, 'leasectl exits with the step');
};

subtest 'a step that starts after a forwarded TERM is stopped' => sub {
	my $run = start('trap', q{trap 'perl work cleanup group=0 & until [ -s cleanup ]; do sleep 0.05; done; sleep 1; exit 1' TERM; perl work $0});
	$run->signal('TERM');
	is($run->status, 1, 'the trap exits');
	is(log_of('cleanup'), 'TERM ', 'its step got one TERM');
	ok(!runs('cleanup'), 'and is gone');
};

subtest 'a lost lease stops steps of every kind' => sub {
	my $run = start('lost', <<'END', qw(--ttl 9 --grace 3));    # on a busy machine, finding 200 steps can take a second
set -m
true | perl work leaderless &
bash -c 'set -m; trap "sleep 60 & echo \$! >late; wait -f \$!" TERM; perl work suspended & wait -f $!' &
for i in {1..200}; do sleep 60 & echo $! >>many; done
perl work $0 deaf
END
	pid_of('leaderless');
	kill STOP => pid_of('suspended');
	Lease::Ctl::run($node, 'break', 'lost');
	is($run->status, 76, 'the loss is reported');
	is(log_of($_), 'TERM ', "$_ got one TERM") for qw(lost leaderless suspended);
	ok(!runs($_), "$_ is gone") for qw(lost leaderless suspended late);
	is(scalar(grep { Lease::Ctl::is_alive($_) } split /\n/, slurp_file('many')), 0, 'and so are 200 more');
};

subtest 'workers get no TERM while their supervisor runs' => sub {
	my $run = start('worker', "$step & exec perl work supervisor deaf", qw(--timeout 2));
	is($run->status, 124, 'the job times out');
	is(log_of('supervisor'), 'TERM ', 'the supervisor got TERM');
	is(log_of('worker'), '', 'the worker did not');
	ok(!runs('worker'), 'but it got KILL');
};

subtest 'the command of a nested run is stopped, even if it ignores TERM' => sub {
	my $run = start('nested', 'leasectl run inner -- perl work $0 deaf');
	$run->signal('TERM');
	is($run->status, 143, 'the job is stopped');
	ok(!runs('nested'), 'the inner command is gone');
	unlike($run->err, qr/keeps running/, 'the inner guard is not reported');
};

subtest 'a nested run whose script has a step records its result, and releases its lease' => sub {
	my $run = Lease::Ctl::start($node, qw(run outer --ttl 9 -- leasectl run recorded --once k -- sh -c), 'timeout 60 perl work recorded; exit');
	pid_of('recorded');
	Lease::Ctl::run($node, 'break', 'outer');    # unlike --timeout, this cannot come before the step has started
	is($run->status, 76, 'the outer run stops the job, with the default --grace');
	is($node->safe_psql('postgres', q{SELECT state FROM lease_runs WHERE name = 'recorded'}), 'failed', 'the inner run is recorded');
	is($node->safe_psql('postgres', q{SELECT state FROM leases WHERE name = 'recorded'}), 'free', 'its lease is released');
};

subtest 'the commands that su -c and runuser -c are waiting for are stopped' => sub {
	my $run = start('piped', <<'END', qw(--grace 1));
perl su runuser -c 'perl work grouped group=0 deaf; exit' &
perl su su -c 'perl su su -c "perl work deep | cat"; exit' &
perl su su -c 'perl work piped deaf | cat'
END
	pid_of($_) for qw(grouped deep);
	$run->signal('TERM');
	is($run->status, 143, 'the job is stopped');
	is(log_of($_), 'TERM ', "$_ got one TERM") for qw(piped grouped deep);
	ok(!runs($_), "$_ is gone") for qw(piped grouped deep);
	unlike($run->err, qr/keeps running/, 'no survivor is reported');
};

subtest 'services that were started through su are left alone' => sub {
	my $run = start('services', <<'END');
trap 'perl su su -c "perl work restarted & until [ -s restarted ]; do sleep 0.05; done; sleep 0.2"' EXIT
perl su su -c 'perl work finished &'
perl su su -c 'setsid perl work detached; exit' &
perl su runuser -u 'exec setsid sh -c "perl work own_session; exit"' &
setsid perl su su -c 'perl work detached_su' &
perl work $0
END
	my @services = qw(finished detached own_session detached_su);
	pid_of($_) for @services;
	$run->signal('TERM');
	is($run->status, 143, 'the job is stopped');
	left_alone($_, "$_ continues") for @services, 'restarted';
};

my %before_kill = (
	running => sub { },
	forwarded => sub { my ($run) = @_; $run->signal('TERM'); exits(pid_of('forwarded.shell')) },
	terminated => sub { my ($run) = @_; $run->signal('TERM'); await_true(sub { log_of('terminated') }) },
	replaced => sub {
		my ($run) = @_;
		$run->signal('HUP');
		exits(pid_of('replaced.shell'));
		kill KILL => guard_of($run);
		await_true(sub { $run->err =~ /was replaced; the command is not affected/ });
	});
for my $name (sort keys %before_kill)
{
	subtest "the guard stops the step if leasectl is killed: $name" => sub {
		my $run = start($name, "echo \$\$ >\$0.shell; $step deaf", qw(--grace 1));
		$before_kill{$name}->($run);
		$run->signal('KILL');
		is($run->status, 'killed by 9', 'leasectl is killed');
		ok(exits(pid_of($name)), 'the step is killed');
		is(log_of($name), 'TERM ', 'after one TERM');
	};
}
ok(Lease::Ctl::wait_for(sub { !Lease::Ctl::processes($node) }), 'no guard stays behind');

subtest 'the guard stops the step while leasectl is suspended, and the command is a zombie' => sub {
	my $run = start('zombie', "$step deaf", qw(--ttl 3 --grace 1));
	$run->signal('STOP');
	ok(exits(pid_of('zombie')), 'the step is killed');
	is(log_of('zombie'), 'TERM ', 'after one TERM');
	$run->signal('CONT');
	is($run->status, 76, 'the loss is reported');
};

subtest 'a new session is left alone, and logged' => sub {
	my $run = start('session', 'setsid perl work $0');
	$run->signal('TERM');
	is($run->status, 143, 'the job is stopped');
	is($run->err,
		'leasectl: process ' . pid_of('session') . ' (a) Z 1\x09(work) keeps running without the lease, because it detached with setsid; '
		  . "kill it unless that is intended\n",
		'with its PID and name');
	left_alone('session', 'it continues');
};

subtest 'a session is also logged if its leader has exited' => sub {
	my $run = start('member', q{trap 'kill $leader; wait; exit 1' TERM; setsid sh -c 'perl work member; exit' & leader=$!; wait});
	my $pid = pid_of('member');
	$run->signal('TERM');
	is($run->status, 1, 'the trap kills the leader');
	like($run->err, qr/^leasectl: process $pid .* keeps running without the lease/m, 'the survivor is logged');
	left_alone('member', 'it continues');
};

subtest 'a group that the job has only joined is left alone' => sub {
	my $other = start('other', 'exec perl work $0');
	my $run = start('joined', 'perl work caller group=$LEASECTL_PID & perl work $0 group=' . pid_of('other'));
	pid_of('caller');
	$run->signal('TERM');
	is($run->status, 143, 'the job is stopped');
	left_alone($_, "$_ continues") for qw(caller joined other);
	$other->status;
};

# In its own PID namespace, a script can choose the next PID, and takes all processes with it when it exits.
subtest 'process IDs that belong to other processes' => sub {
	my @unshare = qw(unshare --user --map-root-user --mount --pid --fork);
	plan skip_all => 'this user cannot create namespaces'
	  if system("@unshare --mount-proc sh -c 'echo 9 >/proc/sys/kernel/ns_last_pid' 2>/dev/null") != 0;
	local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER)} = ($node->host, $node->port, 'postgres', $node->safe_psql('postgres', 'SELECT current_user'));
	my $await = 'await() { until test "$@"; do ((SECONDS < 30)) || exit; sleep 0.05; done; };';

	my ($out) = run_command([ @unshare, '--mount-proc', 'bash', '-c', $await . <<'END' ]);
leasectl run reuse --grace 100ms -- bash -c 'trap "touch noted" TERM; perl work old group=0 & until [ -e go ]; do sleep 0.05; done' &
run=$!
await -s old; kill $run; await -e noted
kill -STOP $run; kill $(<old); await ! -e /proc/$(<old); sleep 0.02
until ((pid == $(<old))); do
	echo $(($(<old) - 1)) >/proc/sys/kernel/ns_last_pid
	{ ((BASHPID == $(<old))) && exec perl work new group=0; } & pid=$!
done
await -s new; touch go; kill -CONT $run; wait $run
[ ! -e new.log ] && kill -0 $pid && echo untouched
END
	is($out, 'untouched', 'a group that has reused the ID of a step gets no signal');

	($out) = run_command([ @unshare, 'bash', '-c', $await . <<'END' ]);
leasectl run foreign --grace 100ms -- bash -c 'perl work foreign group=0; exit' &
await -s foreign; kill $!; wait $!
[ ! -e foreign.log ] && kill -0 $(<foreign) && echo untouched
END
	is($out, 'untouched', "with the /proc of another namespace, only the command's group gets a signal");
};

Lease::Node::unhurt($node);
$node->stop;
done_testing();
