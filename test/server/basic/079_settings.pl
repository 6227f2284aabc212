# The settings can be set, changed and removed from every source, before and after a session loads the library.
# Until then, the server keeps them as placeholders, whose behavior differs between major versions.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('settings');
my @settings = qw(lease.max_ttl lease.recovery_grace);
my $attempt = q{SELECT lease_try(gen_random_uuid()::text, 'me', '%d s')};
my $load = 'SELECT lease_recovery_end()';
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');

# This first call records that the server needs no recovery period.
$node->safe_psql('postgres', sprintf $attempt, 1);

sub session { my @options = @_; return Lease::Session->connect($node, @options) }

# Checks that both settings are in effect with this many seconds, and closes the session.
sub has_value
{
	my ($session, $seconds, $title) = @_;
	my %got = (
		at_limit => $session->query(sprintf $attempt, $seconds || 1000),
		above_limit => $session->query(sprintf $attempt, $seconds + 1),
		map { $_ => $session->query("SELECT setting FROM pg_settings WHERE name = '$_'") } @settings);
	$session->end;
	return is_deeply(\%got, { at_limit => 't', above_limit => $seconds ? '22023' : 't', map { $_ => $seconds } @settings }, $title);
}

# Sets both settings, or resets them if $seconds is 0. $prefix is empty or the start of an ALTER command.
sub assign
{
	my ($session, $prefix, $seconds) = @_;
	$session->must($seconds ? "$prefix SET $_ = $seconds" : "$prefix RESET $_") for @settings;
	return;
}

# Changes both settings as an administrator would, and reloads the configuration.
sub configure
{
	my ($source, $seconds) = @_;
	my $admin = session();
	$admin->must($load);
	if ($source eq 'postgresql.conf')
	{
		$node->adjust_conf($source, $_, undef) for @settings;
		$node->append_conf($source, join "\n", map { "$_ = $seconds" } @settings) if $seconds;
	}
	else
	{
		assign($admin, $source, $seconds);
	}
	my $loaded_at = $admin->must('SELECT pg_conf_load_time() FROM pg_reload_conf()');
	eventually($admin, "SELECT pg_conf_load_time() > '$loaded_at'") or BAIL_OUT('the server does not reload');
	$admin->end;
	return;
}

sub check_source
{
	my ($source) = @_;
	my $previous = 0;
	for my $seconds (60, 120, 0)
	{
		my ($used, $unused) = map { session(user => 'app') } 1 .. 2;
		$used->must(sprintf $attempt, 1);
		configure($source, $seconds);
		my $in_open_sessions = $source =~ /DATABASE|ROLE/x ? $previous : $seconds;
		has_value(session(user => 'app'), $seconds, "$previous to $seconds: a new session");
		has_value($used, $in_open_sessions, "$previous to $seconds: an open session that has made a call");
		has_value($unused, $in_open_sessions, "$previous to $seconds: an open session before its first call");
		check_unprivileged_overrides($seconds) if $seconds;
		$previous = $seconds;
	}
	return;
}

sub check_overrides
{
	my ($configured) = @_;
	configure('ALTER SYSTEM', $configured);
	has_value(session(map { $_ => 30 } @settings), 30, "a superuser's connection option overrides $configured");
	for my $first ('SELECT 1', $load)
	{
		for my $values ([30], [ 30, 40 ], [ 30, 0 ])
		{
			my $session = session();
			$session->must($first);
			assign($session, '', $_) for @$values;
			has_value($session, $values->[-1] || $configured, "after $first, a superuser changes $configured to @$values");
		}
	}
	my $session = session();
	$session->must(sprintf "BEGIN; SET LOCAL lease.max_ttl = 5; $attempt; COMMIT", 1);
	has_value($session, $configured, 'SET LOCAL ends with the transaction of the first call');
	return;
}

sub check_unprivileged_overrides
{
	my ($configured) = @_;
	my $session = session(user => 'app');
	$session->query("SET $_ = 0") for @settings;
	has_value($session, $configured, "an ordinary role's SET has no effect");
	for my $value ('', 0, 'nonsense')
	{
		# With preloading, the server refuses the connection. Otherwise, the call fails.
		my $error = eval { session(user => 'app', 'lease.max_ttl' => $value)->must(sprintf $attempt, 1000) } // $@;
		like($error, qr/\Qpermission denied to set parameter\E/x, "the connection option '$value' does not lift the limit");
	}
	return;
}

# The harness redirects $libdir to the build, except from PostgreSQL 18 on, where it sets dynamic_library_path.
for my $preload ('', $node->pg_version >= 18 ? 'lease' : '$libdir/lease')
{
	$node->append_conf('postgresql.conf', "shared_preload_libraries = '$preload'");
	$node->restart;
	subtest("$_, preloading '$preload'", \&check_source, $_)
	  for 'postgresql.conf', 'ALTER SYSTEM', 'ALTER DATABASE postgres', 'ALTER ROLE app';
	subtest("session values instead of $_, preloading '$preload'", \&check_overrides, $_) for 60, 0;
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
