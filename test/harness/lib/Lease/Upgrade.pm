# Takes databases through a dump or pg_upgrade, and compares their leases, notes, runs and privileges, in either form.
package Lease::Upgrade;

use strict;
use warnings;

use Exporter qw(import);
use Lease::Hosted;
use Lease::Releases qw(is_older);
use Lease::Server;
use PostgreSQL::Test::Utils;
use Test::More;

our @EXPORT_OK = qw(contents differences restored_copy pg_upgrade database_of);

# Returns a line for each lease, note and run, and for each privilege on an object or column. The privileges of the role
# "leaver" are left out, so that a test can drop it.
sub contents
{
	my ($node, $database) = @_;
	my $has_runs = $node->safe_psql($database, q{SELECT to_regclass('dist_lock_run')});
	my $runs = $has_runs ? 'SELECT name, key, attempt, token, started_at, finished_at, succeeded, detail FROM dist_lock_run;' : '';
	my $lines = $node->safe_psql($database, $runs . q{
		SELECT name, d FROM dist_lock AS d;
		SELECT name, to_jsonb(l) ->> 'note' FROM leases AS l;
		SELECT name, grantee::regrole, privilege_type, is_grantable
		FROM (SELECT relname, coalesce(relacl, acldefault('r', relowner)) FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'v')
		      UNION ALL SELECT proname, coalesce(proacl, acldefault('f', proowner)) FROM pg_proc WHERE pronamespace = 'public'::regnamespace
		      UNION ALL SELECT attname, attacl FROM pg_attribute WHERE attrelid = 'dist_lock'::regclass) AS o (name, acl), aclexplode(acl)
		WHERE grantee::regrole::text <> 'leaver' AND privilege_type <> 'MAINTAIN'});    # PostgreSQL 17 adds it to ALL.
	return [ sort split /\n/, $lines ];
}

# Returns the lines that a database has lost, and those that it has gained for leases and objects that it had.
sub differences
{
	my ($node, $before, $database) = @_;
	my %existed = map { (split /[|]/)[0] => 1 } @$before;
	my @to_keep = grep { $_ ne 'dist_lock_held_run|-|INSERT|f' } @$before;    # The update from 1.2 revokes this on purpose.
	my %count;
	$count{$_}++ for @to_keep, grep { $existed{ (split /[|]/)[0] } } @{ contents($node, $database) };
	return join ', ', grep { $count{$_} == 1 } sort keys %count;
}

# Restores a dump into a new database with the same owner, and returns its name.
sub restored_copy
{
	my ($node, $from, $to) = @_;
	my $dump = $node->basedir . '/copy.dump';
	my $owner = $node->safe_psql($from, 'SELECT datdba::regrole FROM pg_database WHERE datname = current_database()');
	$node->safe_psql('postgres', "CREATE DATABASE $to OWNER $owner");
	system_or_bail('pg_dump', '-Fc', '-f', $dump, $node->connstr($from));
	system_or_bail('pg_restore', '--exit-on-error', '-d', $node->connstr($to), $dump);
	return $to;
}

# Stops a server, and returns a running one of the same major version that has its data.
sub pg_upgrade
{
	my ($old) = @_;
	$old->stop;
	my $new = Lease::Server->new('upgraded');
	$new->init(extra => [ '--encoding=UTF8', '--locale=C' ]);
	chdir $PostgreSQL::Test::Utils::tmp_check or BAIL_OUT("chdir: $!");
	command_ok([ 'pg_upgrade', '--no-sync', '-d', $old->data_dir, '-D', $new->data_dir, '-b', $ENV{BINDIR}, '-B', $ENV{BINDIR},
			'-s', $new->host, '-p', $old->port, '-P', $new->port ], 'pg_upgrade succeeds');
	$new->start;
	return $new;
}

# Creates a database with the form "extension" or "hosted" of a release, and returns its name. It has changed privileges,
# and each kind of data that the release knows. The roles "tenant" and "app" must exist.
sub database_of
{
	my ($node, $form, $release) = @_;
	my $database = "${form}_$release" =~ tr/./_/r;
	$node->safe_psql('postgres', "CREATE DATABASE $database OWNER tenant");
	my $output =
	  $form eq 'hosted'
	  ? Lease::Hosted::script($node, $database, "../build/$release/sql/lease-hosted", '-U', 'tenant')
	  : $node->safe_psql($database, "CREATE EXTENSION lease VERSION '$release'");
	BAIL_OUT($output) if $output ne '';
	my $note = is_older($release, '1.1') ? '' : q{SELECT lease_set_note('held', 'me', 'here');};
	my $runs = is_older($release, '1.2') ? ''
	  : q{SELECT lease_run_finish('done', lease_try_once('done', 'me', '1 d', 'key')), lease_try_once('running', 'me', '1 d', 'key')};
	$node->safe_psql($database, qq{
		REVOKE EXECUTE ON ROUTINE lease_acquire, lease_release FROM PUBLIC;
		GRANT EXECUTE ON ROUTINE lease_acquire, lease_release, lease_break TO app;
		REVOKE SELECT ON leases FROM PUBLIC;
		GRANT SELECT ON leases, dist_lock TO app WITH GRANT OPTION;
		SET ROLE app;
		SELECT lease_try('held', 'me', '1 d'), lease_try('expired', 'me', '1 us');
		SELECT lease_try('cooling', 'me', '1 d'), lease_release('cooling', 'me', '1 d');
		$note $runs});
	return $database;
}

1;
