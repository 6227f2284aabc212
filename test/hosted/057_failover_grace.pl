# The setting failover_grace survives upgrades and moves, and the script works on a server that refuses one of the functions
# for detecting a promotion.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Releases qw(need_sources);
use PostgreSQL::Test::Utils;
use Test::More;

need_sources('1.1', '1.9.5');
my $node = Lease::Node::with_both_forms('grace', streaming => 1);
my $grace = 'SELECT lease_internal.failover_grace()';

sub run_script
{
	my ($database, $name, @options) = @_;
	return Lease::Hosted::script($node, $database, $name, '-q', @options);
}

sub grants
{
	my ($database, $name) = @_;
	return $node->safe_psql($database, "SET ROLE tenant; SELECT lease_try('$name', 'me', '1 h')") eq 't';
}

# Returns SQL that replaces a function of the server, or the view that calls it, with one that raises an error.
sub raising
{
	my ($function, $error) = @_;
	my $body = "LANGUAGE plpgsql AS 'BEGIN RAISE $error; END'";
	return qq{SET allow_system_table_mods = on; CREATE FUNCTION pg_catalog.fails() RETURNS boolean $body; ALTER VIEW pg_stat_activity RENAME TO hidden;
		CREATE VIEW pg_catalog.pg_stat_activity AS SELECT * FROM hidden WHERE fails(); GRANT SELECT ON pg_stat_activity TO PUBLIC}
	  if $function eq 'pg_stat_get_activity';
	my $signature = $node->safe_psql('postgres', qq{SELECT format('(%s) RETURNS %s', pg_get_function_arguments(f), pg_get_function_result(f))
		FROM CAST('$function' AS regproc) AS f});
	return "ALTER FUNCTION $function RENAME TO hidden; CREATE FUNCTION pg_catalog.$function$signature $body";
}

for my $value ('00:00:00', '00:01:30', '00:00:30')
{
	$node->safe_psql('hosted', "CALL lease_internal.configure('failover_grace', '$value')");
	# Without this view, the script installs all its routines again.
	$node->safe_psql('hosted', 'DROP VIEW lease_recovery');
	is(run_script('hosted', 'lease-hosted', '-U', 'tenant') . $node->safe_psql('hosted', $grace), $value, "another run keeps $value");
	is(run_script('hosted', 'move-to-extension') . $node->safe_psql('hosted', q{SELECT current_setting('lease.failover_grace')::interval FROM lease_token('x', 'y')}),
		$value, 'so does the move to the extension');
	is(run_script('hosted', 'move-to-hosted') . $node->safe_psql('hosted', $grace), $value, 'and the move back');
}

$node->safe_psql('hosted', 'ALTER DATABASE hosted SET lease.failover_grace = 0');
run_script('hosted', $_) for 'move-to-extension', 'move-to-hosted';
is($node->safe_psql('hosted', $grace), '00:00:30', 'a move keeps the default where the extension would have no period');

$node->safe_psql('hosted', 'DROP FUNCTION lease_internal.failover_grace; DROP SEQUENCE lease_internal.promoted_by');
like(run_script('hosted', 'lease-hosted', '-U', 'tenant'), qr/WARNING: +function lease_internal.failover_grace\(\) was dropped/, 'the script reports a lost setting');

my $dump = $node->basedir . '/dump';
system_or_bail('pg_dump', '-f', $dump, $node->connstr('hosted'));
my %hide = (unsupported => raising('pg_current_wal_lsn', 'feature_not_supported'));
my %is_protected;
for my $function (qw(pg_walfile_name pg_current_wal_lsn pg_control_system pg_control_checkpoint pg_last_wal_receive_lsn pg_stat_get_activity))
{
	$hide{"revoked_$function"} = "REVOKE EXECUTE ON FUNCTION $function FROM PUBLIC";
	$hide{"raising_$function"} = raising($function, 'internal_error');
	$is_protected{"${_}_$function"} = $function =~ /checkpoint|receive|activity/ for qw(revoked raising);
}
for my $how (sort keys %hide)
{
	for my $database ($how, "${how}_dump")
	{
		$node->safe_psql('postgres', "CREATE DATABASE $database OWNER tenant");
		$node->safe_psql($database, $hide{$how});
		system_or_bail('psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-o', '/dev/null', '-f', $dump, $node->connstr($database)) if $database ne $how;
		is(run_script($database, 'lease-hosted', '-U', 'tenant'), '', "$database: the script runs") for 1 .. 2;
		$node->safe_psql($database, q{SET ROLE tenant; CALL lease_internal.configure('failover_grace', '1 h')});
		ok(grants($database, 'before'), "$database: it grants");
	}
}

for my $release ('1.1', '1.9.5')
{
	$node->safe_psql('postgres', qq{CREATE DATABASE "hosted $release" OWNER tenant});
	run_script("hosted $release", $_, '-U', 'tenant') for "../build/$release/sql/lease-hosted", 'lease-hosted';
}
$node->safe_psql('postgres', qq{CREATE DATABASE "$_"}) for 'extension updated', 'extension 1.9';
$node->safe_psql('extension updated', q{CREATE EXTENSION lease VERSION '1.0'; ALTER EXTENSION lease UPDATE});
$node->safe_psql('extension 1.9', q{CREATE EXTENSION lease VERSION '1.9'});

my $standby = Lease::Node::standby_of($node, 'standby');
$node->stop('immediate');
$node = $standby;
$node->promote;
ok(!grants($_, 'after'), "$_ is protected") for 'hosted', 'hosted 1.1', 'hosted 1.9.5', 'extension updated', 'extension 1.9';
is($node->safe_psql('hosted', <<'SQL'), 'f', 'an overflow of the stack does not pass for a hidden timeline');
CREATE FUNCTION pg_temp.deepest() RETURNS boolean LANGUAGE plpgsql AS $$
BEGIN
    RETURN pg_temp.deepest();
EXCEPTION WHEN statement_too_complex THEN
    RETURN lease_try('deep', 'me', '1 h');
END $$;
SELECT pg_temp.deepest();
SQL
for my $how (sort keys %hide)
{
	is(!grants($_, 'after'), !!$is_protected{$how}, "$_ " . ($is_protected{$how} ? 'is protected' : 'grants, because it hides its timeline')) for $how, "${how}_dump";
}

# Fences rely on this function too, so the script must not install without it.
$node->safe_psql('postgres', 'CREATE DATABASE without_recovery OWNER tenant');
$node->safe_psql('without_recovery', 'REVOKE EXECUTE ON FUNCTION pg_is_in_recovery FROM PUBLIC');
like(run_script('without_recovery', 'lease-hosted', '-U', 'tenant'), qr/permission denied for function pg_is_in_recovery/, 'the script names a function that it needs');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
