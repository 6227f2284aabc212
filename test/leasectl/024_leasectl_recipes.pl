# leasectl on a terminal, its completion in bash, and the recipes for cron and systemd. These are the files of
# examples/nightly.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(time sleep);

my $node = Lease::Node::make('recipes');
my $dir = $node->basedir;

sub sql { return $node->safe_psql('postgres', $_[0]) }

local $ENV{PGHOST} = $node->host;
local $ENV{PGPORT} = $node->port;
local $ENV{PGDATABASE} = 'postgres';
delete @ENV{qw(PGUSER PGAPPNAME)};

# The program that the recipes run.
mkdir "$dir/bin" or die $!;
append_to_file("$dir/bin/nightly-report", "#!/bin/sh\necho \"\$LEASE_NAME \$LEASE_TOKEN\" >>$dir/reports\n");
chmod 0755, "$dir/bin/nightly-report" or die $!;
symlink Lease::Ctl::path(), "$dir/bin/leasectl" or die $!;
sub reports { return -e "$dir/reports" ? split /\n/, slurp_file("$dir/reports") : () }

# Starts the command line on five machines, like cron or systemd of root. Returns their exit statuses, sorted.
sub five
{
	my ($line, %env) = @_;
	my @pids;

	for (1 .. 5)
	{
		my $pid = fork // die $!;
		if ($pid == 0)
		{
			$ENV{$_} = $env{$_} for keys %env;
			open STDOUT, '>>', "$dir/mail" or die $!;
			open STDERR, '>&', \*STDOUT or die $!;
			exec '/bin/sh', '-c', $line or POSIX::_exit(99);
		}
		push @pids, $pid;
	}
	return join ' ', sort { $a <=> $b } map { waitpid $_, 0; $? >> 8 } @pids;
}

# The recipes begin their day at three. Here it began an hour ago.
my $start = sql(q{SELECT to_char((now() - interval '1 h') AT TIME ZONE 'Europe/Berlin', 'HH24:MI')});
sub example { my ($file) = @_; return slurp_file("$FindBin::Bin/../../examples/nightly/$file") =~ s/--start 03:00/--start $start/r }
my %keys;
sub forget { unlink "$dir/reports"; return $keys{ sql('SELECT key, lease_run_forget(name, key) FROM lease_runs') }++ }

# cron.
for my $crontab (qw(nightly-report.cron catch-up.cron))
{
	my (%env, @jobs);
	for my $line (split /\n/, example($crontab))
	{
		if ($line =~ /^#/) { next }
		elsif ($line =~ /^(\w+)=(.*)$/) { $env{$1} = $2 }
		elsif ($line =~ /^(?:\S+\s+){5}\w+\s+(.*)$/) { push @jobs, $1 }
		else { fail("a line that cron would not understand: $line") }
	}
	is(scalar @jobs, 1, "cron: one job in $crontab");
	like($env{PGHOST}, qr/\w/, 'cron: with the address of the database');
	$jobs[0] =~ s{/usr/local/bin/}{$dir/bin/}g;
	like(five($jobs[0], PATH => "$dir/bin:$env{PATH}"), $jobs[0] =~ /--wait/ ? qr/^0 0 0 0 0$/ : qr/^0( 0| 75){4}$/, 'cron: five machines end without an error');
	is(scalar reports(), 1, 'cron: of five machines one runs it');
	is(five($jobs[0], PATH => "$dir/bin:$env{PATH}") . ' ' . reports(), '0 0 0 0 0 1', 'cron: late machines do not run the job again');
	is(slurp_file("$dir/mail"), '', 'cron: no mail is sent');
	is(sql(q{SELECT name, state FROM lease_runs}), 'nightly-report|succeeded', 'cron: the run is on record');
	forget();
}

# Manually.
is(system('sh', '-c', example('by-hand.sh') =~ s{/usr/local/bin/}{$dir/bin/}r), 0, 'manually: the command runs');
is(scalar reports(), 1, 'manually: once');

# systemd.
my %unit = map { /^# \/etc\/systemd\/system\/(\S+)/ ? ($1 => $_) : () } map { example("nightly-report.$_") } qw(service timer);
is_deeply([ sort keys %unit ], [ 'nightly-report.service', 'nightly-report.timer' ], 'systemd: two units');
like($unit{'nightly-report.service'}, qr/^ExecStart=leasectl /m, 'systemd: leasectl may be in any folder that systemd searches');
s{/usr/local/bin/|^ExecStart=\K}{$dir/bin/}gm, s{^User=.*\n}{}m for values %unit;
append_to_file("$dir/$_", $unit{$_}) for keys %unit;
SKIP:
{
	skip 'systemd-analyze is not installed', 2 if system('systemd-analyze --version >/dev/null 2>&1');
	for my $name (sort keys %unit)
	{
		my $out = qx(systemd-analyze verify --man=no '$dir/$name' 2>&1);
		# Ignores problems of other units on this machine.
		is(join('', grep { /nightly-report/ } split /^/, $out), '', "systemd: $name is accepted");
	}
}
my ($exec) = $unit{'nightly-report.service'} =~ /^ExecStart=(.*)$/m;
forget();
is(five($exec), '0 0 0 0 0', 'systemd: five machines end without an error');
is(scalar reports(), 1, 'systemd: once');
forget();
is(scalar keys %keys, 1, 'cron, systemd and a start by hand use the same key for one day');
like($unit{'nightly-report.service'}, qr/^SuccessExitStatus=75$/m, 'systemd: the status of the other machines counts as success');

my ($pod) = example('../containers/cronjob.yml') =~ /command: \[(.*)\]/;
my %command = (systemd => $exec, Kubernetes => $pod =~ tr/,//dr . ' true');
sql(q{SELECT lease_try('nightly-report', 'slow-machine', '1 h')});
for my $scheduler (sort keys %command)
{
	command_checks_all([ 'sh', '-c', $command{$scheduler} =~ s/--wait 2h/--wait 1s/r ],
		75, [], [qr/held by owner "slow-machine"/], "$scheduler: the log names the holder when the wait runs out");
}
sql(q{SELECT lease_release('nightly-report', 'slow-machine')});

# A short outage at the job's destination must not use up all attempts.
for my $file (qw(by-hand.sh nightly-report.cron catch-up.cron nightly-report.service ../containers/cronjob.yml))
{
	my ($line) = (example($file) =~ tr/,//dr) =~ /(leasectl run .* --)[] ]/;
	five("$line false" =~ s/--wait 2h/--wait 3s/r =~ s/--start "03:00"/--start $start/r);
	is(sql('SELECT count(*) FROM lease_runs'), 1, "$file: the other machines do not retry a failure immediately");
	sql('SELECT lease_run_forget(name, key) FROM lease_runs');
}

# Completion.
sub complete
{
	my (@words) = @_;
	my $file = "$FindBin::Bin/../../clients/leasectl/completion.bash";
	my $n = $#words;
	my $out = '';
	IPC::Run::run([ 'bash', '-c', 'source "$1"; shift; COMP_CWORD=$1; shift; COMP_WORDS=("$@"); _leasectl; printf "%s\n" "${COMPREPLY[@]}"',
			'bash', $file, $n, @words ], '>', \$out) or die;
	return join ' ', split /\n/, $out;
}
is(complete('leasectl', ''), 'run runs ls waiters watch break reopen hand-over release-all forget purge doctor --help --version', 'completion: commands');
is(complete('leasectl', 'wa'), 'waiters watch', 'completion: of a part');
is(complete('leasectl', 'break', ''), 'nightly-report', 'completion: names of leases');
is(complete('leasectl', 'run', 'x', '--also', 'n'), 'nightly-report', 'completion: names of other leases');
is(complete('leasectl', 'run', '--k'), '--keep', 'completion: options');
like(complete('leasectl', 'run', '--ttl', '1min', 'x', 'slee'), qr/\bsleep\b/, 'completion: the command');
is(complete('leasectl', '-d', 'postgres', 'runs', ''), 'nightly-report', 'completion: options may precede the subcommand');
is(complete('leasectl', 'run', 'x', '--once-per', '=', '1w'), '1week', 'completion: a value may follow "="');
my (%shown) = map { $_ => 1 } qx(leasectl --help) =~ /(--[a-z][a-z-]*)/g;
my $completion = join ' ', complete('leasectl', ''), map { complete('leasectl', $_, '--') } grep { !/^-/ } split ' ', complete('leasectl', '');
is_deeply([ grep { $completion !~ /\Q$_\E\b/ } keys %shown ], [], 'completion: has every option of --help');
is(complete('leasectl', 'forget', 'n') . ' ' . complete('leasectl', 'purge', '--ol'), 'nightly-report --older-than', 'completion: forget and purge');
is(complete('leasectl', 'purge', '--pre') . complete('leasectl', 'purge', '--prefix', 'n'), '--prefix', 'completion: a prefix is not the name of a lease');

# Returns what a shell command prints on a terminal of this width.
sub on_terminal
{
	my ($columns, $line) = @_;
	IPC::Run::run([ 'sh', '-c', "stty cols $columns; LC_ALL=C.UTF-8 $line" ], '<pty<', \'', '>pty>', \my $out);
	utf8::decode($out);
	return $out =~ s/\r//gr;
}

SKIP:
{
	skip 'IO::Pty is not installed', 13 if !eval { require IO::Pty; 1 };
	my $job = q{leasectl run --once "it's" -- -job echo runs};
	on_terminal(100, $job);
	my ($advice) = on_terminal(100, $job) =~ /has already succeeded; .*: (leasectl forget .*)/;
	like(on_terminal(100, "$advice; $job"), qr/was forgotten.*\nruns\n\z/, 'terminal: a job that is done names the command that lets it run again');
	like(on_terminal(100, 'leasectl run failing --once k false;' x 2), qr/used up its attempts.*: leasectl forget "failing" "k"$/, 'terminal: so does a job that was given up');

	on_terminal(100, 'leasectl run nightly-report --once-per 1h sh -c "exit 3"');
	sql(q{UPDATE dist_lock_run SET owner = 'web-1:12345:0123456789abcdef'});
	like(on_terminal(100, 'leasectl runs'), qr/^nightly-report +[\d-]+T[\d:]+ +(?:1 +)?failed +[\d-]+ [\d:]+ .* web-1 +exit 3$/m, 'terminal: runs keeps all that matters of a usual job');
	my $long = 'a' . "\xe4\xb8\xad" x 80 . 'z';
	on_terminal(100, "leasectl run $long --once $long --owner $long false");
	sql("SELECT lease_try('$long', '$long', '1 h'), lease_set_note('$long', '$long', repeat('note ', 200)); UPDATE dist_lock_run SET detail = repeat('x', 1000)");
	for my $list (qw(ls runs))
	{
		for my $columns (0, 100)
		{
			my $table = on_terminal($columns, "leasectl $list");
			is_deeply([ grep { length s/\x{4e2d}/../gr > 100 } split /\n/, $table ], [], "terminal of $columns columns: $list has at most 100");
		}
		like(on_terminal(100, "leasectl $list"), qr/^a\x{4e2d}+\.\.\.\x{4e2d}+z /m, "terminal: $list cuts a long name between its characters");
		like(on_terminal($_->[0], "leasectl $list $_->[1]"), qr/ (?:TOKEN|ATTEMPT) .*^a\x{4e2d}{80}z /ms, "$list is whole $_->[2]")
		  for [ 100, '| cat', 'in a pipe' ], [ 2000, '', 'on a wide terminal' ];
	}
}

# A terminal.
SKIP:
{
	skip 'IO::Pty is not installed', 43 if !eval { require IO::Pty; 1 };
	my ($pty, $pid);
	my $seen = '';
	my $open = sub {
		my @command = @_;
		$pty = IO::Pty->new;
		$pid = fork // die $!;
		$pty->blocking(0);
		return if $pid;
		$pty->make_slave_controlling_terminal;
		my $slave = $pty->slave;
		open STDIN, '<&', $slave or die $!;
		open STDOUT, '>&', $slave or die $!;
		open STDERR, '>&', $slave or die $!;
		$SIG{$_} = 'DEFAULT' for qw(INT QUIT TSTP TTIN TTOU);
		$ENV{PS1} = 'ready> ';
		exec @command or POSIX::_exit(99);
	};
	my $sees = sub {
		my ($pattern, $test) = @_;
		my $fine = Lease::Ctl::wait_for(sub { sysread $pty, $seen, 4096, length $seen; $seen =~ /$pattern/ }, 20);
		ok($fine, "terminal: $test") or diag($seen);
		$seen = '';
	};
	my $type = sub { syswrite $pty, $_[0] };

	# Waits until this program has the terminal, and is not stopped.
	my $in_front = sub {
		my ($name) = @_;
		Lease::Ctl::wait_for(sub {
			my $group = (split ' ', slurp_file("/proc/$pid/stat"))[7];
			return Lease::Ctl::stat_of($group) =~ /\($name\) S/;
		}) or die "$name does not get the terminal";
	};

	$open->('bash', '--norc', '--noprofile', '-i');
	$sees->(qr/ready> /, 'a shell');
	$type->("leasectl run tty --ttl 20s cat\n");
	$in_front->('cat');
	$type->("hello\n");
	$sees->(qr/hello\r\nhello\r\n/, 'the command reads from it');
	$type->("\cZ");
	$sees->(qr/Stopped.*ready> /s, '^Z stops command and leasectl, and the shell is back');
	$type->("fg\n");
	$sees->(qr/leasectl run tty/, 'fg');
	$in_front->('cat');
	$type->("again\n");
	$sees->(qr/again\r\nagain\r\n/, 'the command reads from it again');
	$type->("\cC");
	$sees->(qr/ready> /, '^C ends it');
	$type->("echo status \$?\n");
	$sees->(qr/status 130/, 'with status 130');
	is(sql(q{SELECT state FROM leases WHERE name = 'tty'}), 'free', 'terminal: the lease is released');
	# ^C also ends a script that runs leasectl. (The command does not fork, because dash loses a ^C that arrives
	# during a fork.)
	sql(q{SELECT lease_try('tty_held', 'me', '1 hour')});
	for my $shell ('bash', 'sh')
	{
		$type->("$shell -c 'leasectl run tty --ttl 20s sh -c \"echo \\\$((6*7)); exec sleep 20\"; echo it goes on'\n");
		$sees->(qr/^42/m, "a script of $shell");
		$type->("\cC");
		$sees->(qr/\A(?!.*it goes on).*ready> /s, '^C ends it');
	}
	$type->("leasectl run tty_held true\n");
	$sees->(qr/"tty_held" is held by owner "me".*ready> /s, 'the holder is reported without --verbose');
	$type->("bash -c 'leasectl run tty_held --wait 1min true; echo it goes on'\n");
	$node->poll_query_until('postgres', q{SELECT count(*) = 1 FROM lease_waiters});
	$seen = '';
	sysread $pty, my $echo, 4096;
	$type->("\cC");
	$sees->(qr/\A(?!.*it goes on).*ready> /s, 'also one that waits for a lease');
	# A pager in the same pipe also reads from the terminal.
	$type->("leasectl run tty --ttl 20s sh -c 'echo page; sleep 1' | sh -c 'read x; echo got \$x; read y </dev/tty; echo key \$y'\n");
	$sees->(qr/^got page/m, 'a pipe');
	$type->("k\n");
	$sees->(qr/key k\r\n.*ready> /s, 'whose other end may read from the terminal');
	$type->("cat | leasectl run tty --ttl 20s tr a-z A-Z\n");
	$in_front->('cat');
	$type->("piped\n\cD");
	$sees->(qr/PIPED\r\n.*ready> /s, 'or this one');
	$type->("leasectl run tty -W true\n");
	$sees->(qr/Password: /, 'a password is asked for');
	$type->("\cC");
	$sees->(qr/the password prompt was interrupted; to connect without a prompt, use ~\/\.pgpass or PGPASSWORD.*ready> /s, '^C ends the question');
	sql(q{CREATE ROLE typist LOGIN PASSWORD 'open sesame'});
	Lease::Ctl::require_password($node, 'typist');
	$type->("leasectl run tty -W -U typist echo come in\n");
	$sees->(qr/Password: /, 'the server needs a password');
	$type->("open sesame\n");
	$sees->(qr/\A(?!.*sesame).*^come in.*ready> /ms, 'the password is accepted, and not shown');
	# In the background, leasectl asks for the password only after fg, like psql.
	my $in_background = 'leasectl run tty -U typist echo come in & until jobs | grep -q Stopped; do sleep 0.1; done';
	$type->("$in_background; echo it waits\n");
	$sees->(qr/^it waits\r\n.*ready> /ms, 'in the background it is not asked for');
	$type->("fg\n");
	$sees->(qr/Password: /, 'but after fg');
	$type->("\cZ");
	$sees->(qr/Stopped.*ready> /s, '^Z stops the question');
	$type->("fg\n");
	$sees->(qr/Password: /, 'fg asks again');
	$type->("open sesame\n");
	$sees->(qr/\A(?!.*sesame).*^come in.*ready> /ms, 'and the password is not shown');
	$type->("$in_background; kill %1; while kill -0 %1; do sleep 0.1; done\n");
	$sees->(qr/Exit 143.*ready> /s, 'TERM ends a question in the background');
	for my $signal (qw(TERM HUP))
	{
		$type->("leasectl run tty -U typist true; echo status \$?\n");
		$sees->(qr/Password: /, 'a question');
		kill $signal => Lease::Ctl::processes($node);
		$sees->(qr/the password prompt was interrupted; to connect without a prompt, use ~\/\.pgpass or PGPASSWORD\r\nstatus 1(?:43|29)/, "$signal ends it");
	}
	$type->("leasectl run tty -U typist --wait 1s true\n");
	$sees->(qr/Password: .*--wait ran out at the password prompt; to connect without a prompt, use ~\/\.pgpass or PGPASSWORD.*ready> /s, 'so does the end of the wait');
	$type->("sh -c 'set -m; (while kill -0 \$\$ 2>/dev/null; do sleep 0.05; done; exec leasectl run tty -U typist true) &'\n");
	$sees->(qr/\A(?!.*Password: ).*no password supplied/s, 'it is not asked for where no shell could bring leasectl to the foreground');
	$type->("setsid -w leasectl run tty -U typist true\n");
	$sees->(qr/\A(?!.*Password: ).*no password supplied.*ready> /s, 'nor in a session without a terminal');
	$type->("leasectl ls -U typist\n");
	$sees->(qr/Password: /, 'ls asks, too');
	$type->("open sesame\n");
	$sees->(qr/^NAME .*^tty .*ready> /ms, 'and gets an answer');
	$type->("leasectl run tty --ttl 20s cat &\n");
	$sees->(qr/Stopped|ready> /, 'in the background');
	$type->("\nfg\n");
	$in_front->('cat');
	$type->("there\n");
	$sees->(qr/there\r\nthere\r\n/, 'fg of a background job that wanted to read');
	$type->("\cD");
	$in_front->('bash');
	$type->("echo status \$?\n");
	$sees->(qr/status 0/, '^D ends it');
	# A script without job control still reads from the terminal while leasectl runs in its background.
	$type->("sh -c 'leasectl run tty --ttl 20s sh -c \"touch $dir/on; exec sleep 20\" & until [ -e $dir/on ]; do sleep 0.1; done;"
		  . " read x; echo got \$x; kill \$!; wait'\n");
	Lease::Ctl::wait_for(sub { -e "$dir/on" });
	$type->("line\n");
	$sees->(qr/^got line\r\n.*ready> /ms, 'a script keeps it from its background');
	$type->("exit\n");
	kill KILL => $pid;    # the wait has no limit, so the shell must end in any state
	waitpid $pid, 0;
	# Without a shell, as after ssh -t, no process could continue leasectl. (Editors react to ^Z by stopping
	# themselves.)
	$open->('leasectl', 'run', 'tty', '--ttl', '20s', 'sh', '-c', 'kill -STOP $$; echo on; exec cat');
	$sees->(qr/on\r\n/, 'without a shell');
	$type->("\cZ");
	Lease::Ctl::wait_for(sub { sysread $pty, $seen, 4096, length $seen; $seen =~ /\^Z/ });
	$type->("further\n");
	$sees->(qr/further\r\nfurther\r\n/, 'the command continues after ^Z');
	$type->("\cD");
	is(bless({ pid => $pid, began => time }, 'Lease::Ctl')->status, 0, 'terminal: the command ends as usual');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
