# Messages of leasectl on standard error. All lines are its own, regular runs print none, and a blocked
# standard error does not cost a lease.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use IO::Select;
use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('messages');
my $dir = $node->basedir;

sub sql { return $node->safe_psql('postgres', $_[0]) }
sub leasectl { return Lease::Ctl::run($node, @_) }

# The collations of the system have changed, and the server warns each session. Without ICU, the warning is a different one.
my ($locale, $warning) = sql(q{SELECT count(*) FROM pg_collation WHERE collname = 'und-x-icu'})
  ? (q{LOCALE_PROVIDER icu ICU_LOCALE 'und'}, 'has a collation version mismatch; DETAIL: ')
  : (q{LOCALE 'C'}, 'has no actual collation version');
sql("CREATE DATABASE moved TEMPLATE template0 $locale");
$node->safe_psql('moved', 'CREATE EXTENSION lease');
sql(q{UPDATE pg_database SET datcollversion = '1.0' WHERE datname = 'moved'});
is_deeply([ leasectl('run', '-d', 'moved', 'job', 'true') ], [ 0, '', '' ], 'a collation version mismatch: no message');
is((leasectl('ls', '-d', 'moved'))[2], '', 'nor from ls');
my ($status, $out, $err) = leasectl('run', '-v', '-d', 'moved', 'job', 'true');
like($err, qr/\Aleasectl: WARNING: +database "moved" $warning.*\n/, 'with --verbose a line');
is_deeply([ grep { !/^leasectl: / } split /\n/, $err ], [], 'all lines are messages of leasectl');
is((leasectl('run', '-v', '-d', 'moved', 'job', 'sh', '-c', 'echo the command >&2'))[2] =~ /^the command\n/m, 1,
	'the standard error of the command is as it was');

# The settings of a role make the server send more messages.
sql(q{CREATE ROLE chatty SUPERUSER LOGIN; ALTER ROLE chatty SET client_min_messages = 'debug1'; ALTER ROLE chatty SET log_min_duration_statement = 0});
is_deeply([ leasectl('run', '-U', 'chatty', 'job', 'true') ], [ 0, '', '' ], 'client_min_messages = debug1: no message');

# libpq ignores a password file that other users may read.
sql(q{CREATE ROLE typist LOGIN PASSWORD 'open sesame'});
Lease::Ctl::require_password($node, 'typist');
append_to_file("$dir/passwords", "*:*:*:*:open sesame\n");
chmod 0644, "$dir/passwords";
($status, $out, $err) = leasectl('run', '-w', '-U', 'typist', 'job', 'true', { PGPASSFILE => "$dir/passwords" });
is($status, 69, 'no password');
like($err, qr/\Aleasectl: .*no password supplied; WARNING: password file "\S+" has group or world access.*\n\z/,
	'one line says so, and why the file was not read');
chmod 0600, "$dir/passwords";
is_deeply([ leasectl('run', '-w', '-U', 'typist', 'job', 'true', { PGPASSFILE => "$dir/passwords" }) ], [ 0, '', '' ], 'a good one');

# Starts leasectl with a standard error that is blocked.
sub mute
{
	my ($output, @args) = @_;
	return Lease::Ctl::start($node, 'run', @args, { PGDATABASE => 'moved', stderr => $output });
}

# A terminal has some room, but less than the line needs, because leasectl prints four characters for each
# character of the name.
my ($pty, $narrow);
if (eval { require IO::Pty; 1 })
{
	$pty = IO::Pty->new;
	my $slave = $pty->slave;
	$slave->set_raw;
	Lease::Ctl::fill($slave, 'x' x 64);
	sysread $pty, my $byte, 1 while !IO::Select->new($slave)->can_write(0.01);
	$narrow = mute($slave, "\x01" x 255, '-v', '--ttl', '3s', 'sh', '-c', 'sleep 4; exit 7');
}

# A full pipe. leasectl loses its session, and the server sends a warning to the next one.
pipe my $reader, my $writer or die $!;
Lease::Ctl::fill($writer, 'x' x 4096);
my $mute = mute($writer, 'mute', '-d', 'dbname=moved application_name=piped', '--ttl', '3s', 'sh', '-c', ': >"$0"; sleep 4; exit 7', "$dir/piped");
ok(Lease::Ctl::wait_for(sub { -e "$dir/piped" }), 'a full pipe: the command starts');
is(sql(q{SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE application_name = 'piped'}), 1, 'its session is terminated');
is($mute->status(15), 7, 'the lease is renewed over a new connection');
close $_ for $reader, $writer;

SKIP:
{
	skip 'IO::Pty is not installed', 2 if !$pty;
	is($narrow->status(15), 7, 'a terminal that is nearly full: the lease is renewed');
	# If the reader continues, it gets the whole line.
	$mute = mute($pty->slave, "\x01" x 255, '-v', Lease::Ctl::until_file("$dir/read"));
	$pty->blocking(0);
	my $seen = '';
	ok(Lease::Ctl::wait_for(sub { sysread $pty, $seen, 65536, length $seen; $seen =~ /acquired "(?:\\x01){255}" as "\S+", token \d+\r?\n/ }),
		'a reader that continues gets the whole line');
	append_to_file("$dir/read", '');
	$mute->status;
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
