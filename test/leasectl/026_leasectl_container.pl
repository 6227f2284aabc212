# leasectl run as the first process of a container, and where /proc is missing or shows the processes
# of another PID namespace.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my @unshare = qw(unshare --user --map-root-user --mount --pid --fork);
plan skip_all => 'this user cannot create namespaces' if system("@unshare --mount-proc true 2>/dev/null") != 0;

my $node = Lease::Node::make('container');
my $dir = $node->basedir;
@ENV{qw(PGHOST PGPORT PGDATABASE PGUSER)} = ($node->host, $node->port, 'postgres', $node->safe_psql('postgres', 'SELECT current_user'));

# Runs a script in its own namespaces. Returns its output and status.
sub inside
{
	my ($options, $script, @args) = @_;
	my $out = '';
	IPC::Run::run([ @unshare, @$options, 'sh', '-c', $script, 'sh', @args ], '>', \$out, IPC::Run::timeout(60));
	return ($out, $? >> 8);
}

# Orphans become children of the first process. At the end one of them is a zombie, and another one still
# runs.
my $orphans = q{all=$(for i in 1 2 3; do (sleep 0.$i & echo $!); done); (setsid sleep 30 &);
	for p in $all; do while [ -e /proc/$p ] && [ $((n += 1)) -lt 300 ]; do sleep 0.1; done; done; grep -l '^State:.Z' /proc/[0-9]*/status; exit 7};
my ($out, $status) = inside(['--mount-proc'], 'exec leasectl run first -v sh -c "$1" 2>&1', $orphans);
unlike($out, qr/status/, 'as the first process it leaves no zombies');
is($status, 7, "and has the command's status");
unlike($out, qr/guard process has died/, 'its guard is not taken for an orphan');

# Processes that the command leaves behind end before the release, even if /proc does not show them.
my $leaves = q{"$@" & until [ -s "$5" ]; do sleep 0.01; done};
my $quiet = q{leasectl run left --grace 100ms sh -c "$0" sh "$@"; a=$(wc -c <"$5"); sleep 0.3; [ "$a" = "$(wc -c <"$5")" ] && echo quiet};
for my $case (
	[ 'of another namespace', '' ],
	[ 'that is empty', 'mount -t tmpfs none /proc; ' ],
	[ 'of its own', 'mount -t proc proc /proc; ' ])
{
	my $file = "$dir/left" . length $case->[1];
	($out, $status) = inside([], $case->[1] . 'exec sh -c "$@"', $quiet, $leaves, Lease::Ctl::ticker($file, 'deaf'));
	is($out, "quiet\n", "with a /proc $case->[0], no process of the command continues");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
