# No process of the command's group outlives the lease, even if a search of /proc misses it, and a process that has
# reused the group's ID gets no signal.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my @unshare = qw(unshare --user --map-root-user --mount --pid --kill-child --mount-proc);
my $hidepid = 'mount -t proc -o hidepid=2 proc /proc';
my $unprivileged = 'setpriv --bounding-set -all';
plan skip_all => 'this user cannot create namespaces'
  if system("@unshare sh -c 'echo 9 >/proc/sys/kernel/ns_last_pid && $hidepid && $unprivileged true' 2>/dev/null") != 0;

my $node = Lease::Node::make('group');
chdir $node->basedir or die $!;
local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER)} = ($node->host, $node->port, 'postgres', $node->safe_psql('postgres', 'SELECT current_user'));

# "sh chain N" has N steps, each of which starts the next and exits. With -1, it never ends.
append_to_file('chain', q{trap '' TERM; if [ $1 = 0 ]; then echo finished; else sh chain $(($1 - 1)) & fi});

# "sh hide" leaves a process behind that hidepid hides, because an unreadable program is not dumpable.
system_or_bail(qw(install -m 111 /bin/sleep sleep));
append_to_file('hide', q{trap '' TERM; ./sleep 600 & while [ -r /proc/$!/stat ]; do sleep 0.01; done});

# These start the first process of a namespace.
my $reaping = 'exec';
my $not_reaping = q{exec perl -e 'system @ARGV'};

# Runs a bash script in a PID namespace, whose processes all die with it, and returns its output. The processes of
# "flock lock COMMAND" inherit a lock, so job_is_gone needs no /proc.
sub inside
{
	my ($init, $script) = @_;
	my $functions = <<'END';
await() { until "$@"; do ((SECONDS < 60)) || exit; sleep 0.02; done; }
job_is_gone() { flock -w 20 lock echo gone; }
END
	IPC::Run::run([ @unshare, 'sh', '-c', qq{$init bash -c "\$0"}, "$functions$script\nexit" ], '>&', \my $out, IPC::Run::timeout(180));
	return $out;
}

my $logged_and_gone = "leasectl: the command has left processes behind, ending them (see --grace)\ngone\n";
my $run = 'leasectl run job --grace 300ms flock lock';
my $patient_run = 'leasectl run job --ttl 10min --grace 5min';

is(inside($reaping, "$patient_run sh chain 300; echo released"), "finished\nreleased\n", 'a chain of steps gets --grace to finish');
is(inside($not_reaping, "$run sh chain -1; job_is_gone"), $logged_and_gone, 'an endless chain is killed among its zombies');
SKIP:
{
	skip 'the portable build waits for zombies', 1 if $ENV{LEASECTL_PORTABLE};
	is(inside($not_reaping, "$patient_run sh chain 300; echo released"), "finished\nreleased\n", "a chain's zombies do not delay the release");
}

my $hidden_with_zombie = "$run sh -c 'sh chain 1 >/dev/null; sh hide'; job_is_gone";
is(inside("$hidepid; exec $unprivileged", "$run sh hide; job_is_gone"), $logged_and_gone, 'a hidden process is killed');
is(inside("$hidepid; $not_reaping $unprivileged", $hidden_with_zombie), $logged_and_gone, 'a hidden process is killed next to a zombie');
like(inside("$hidepid; exec $unprivileged perl -e 'system \@ARGV'", $hidden_with_zombie), qr/^gone$/m, 'it is killed even if /proc hides nothing else');

is(inside("$hidepid; exec $unprivileged", <<'END'), "gone\n", 'the guard kills a chain and a hidden process');
{ leasectl run orphaned --grace 300ms flock lock sh -c 'sh hide; sh chain -1; kill -KILL $LEASECTL_PID'; } 2>/dev/null
job_is_gone
END

# The guard gives up on a job 10 seconds after the time for KILL, which is at most a TTL after leasectl has died.
is(inside($reaping, <<'END'), "gone\n", 'a guard that was suspended for longer than its timeout still kills the job');
{
	leasectl run late --ttl 3 flock lock sh -c 'touch started; exec sleep 600' & run=$!
	await test -e started; await pgrep -P $run -f lease-guard >guard
	kill -STOP $(<guard); await grep -q stopped /proc/$(<guard)/status
	kill -KILL $run; sleep 13; flock -n lock echo gone too early; kill -CONT $(<guard)
} 2>/dev/null
job_is_gone
END

is(inside($reaping, <<'END'), "status 0\nuntouched\n", "a process that reuses the group's ID while leasectl is suspended gets no signal");
leasectl run reuse --ttl 10min --grace 5min sh -c 'sleep 600 & echo $$ $! >ids' & run=$!
await test -s ids; read -r group member <ids; await test ! -e /proc/$group
kill -STOP $run; await grep -q stopped /proc/$run/status; kill $member; await test ! -e /proc/$member
until ((pid == group)); do
	echo $((group - 1)) >/proc/sys/kernel/ns_last_pid
	{ ((BASHPID == group)) && exec setsid sh -c 'touch reused; exec sleep 600'; } & pid=$!
done
await test -e reused; kill -TERM $run; kill -CONT $run; wait $run; echo status $?
kill -0 $pid && echo untouched
END

Lease::Node::unhurt($node);
$node->stop;
done_testing();
