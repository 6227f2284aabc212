# Takes databases of each released version, with data and changed rights, through update, dump, restore and pg_upgrade.
# They are made by the files of release 1.1, which include the script of 1.0, and by the released scripts of 1.2 and later.
# 064_from_1_0.pl runs the library of 1.0.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Releases qw(install_extension_of need_sources sql_versions_from);
use Lease::Upgrade qw(contents differences pg_upgrade restored_copy);
use PostgreSQL::Test::Utils;
use Test::More;

my $repository = "$FindBin::Bin/../../..";
my $places = $ENV{LEASE_DEST} ? slurp_file($ENV{TEMP_CONFIG}) : '';
plan skip_all => 'it needs a server that loads an extension from another folder' if !$places;
need_sources(sql_versions_from('1.1'));
my $dir = PostgreSQL::Test::Utils::tempdir();
install_extension_of('1.1', "$dir/files");
$places =~ s{\Q$ENV{LEASE_DEST}\E}{$dir/files}g;
my $node = Lease::Node::make('released', $places =~ /^(\w+) = '(.*)'$/mg);
sub sql { my ($database, $sql) = @_; return $node->safe_psql($database, $sql) }

my $changes = q{
	GRANT SELECT, INSERT ON dist_lock TO app, leaver;
	GRANT UPDATE (expiry) ON dist_lock TO app, leaver;
	GRANT REFERENCES ON dist_lock TO PUBLIC;
	REVOKE SELECT ON leases FROM PUBLIC;
	GRANT SELECT ON leases TO "odd ""reader" WITH GRANT OPTION;
	REVOKE EXECUTE ON ROUTINE lease_acquire, lease_release FROM PUBLIC;
	GRANT EXECUTE ON ROUTINE lease_acquire, lease_release, lease_purge TO app, leaver;
	SELECT lease_try('held', 'me', '1 d'), lease_try('cooling', 'me', '1 d'), lease_release('cooling', 'me', '1 d'), lease_try('expired', 'me', '1 us');};
my $notes = q{SELECT lease_set_note('held', 'me', 'here'); GRANT DELETE ON dist_lock_note TO app, leaver; ALTER VIEW leases SET (security_barrier)};
my %history = (
	v1_0 => "CREATE EXTENSION lease VERSION '1.0'; $changes",
	v1_1 => "CREATE EXTENSION lease; $changes $notes",
	damaged => "CREATE EXTENSION lease VERSION '1.0'; $changes ALTER EXTENSION lease UPDATE; $notes");
my @databases = sort keys %history;

sql('postgres', q{CREATE ROLE app LOGIN; CREATE ROLE leaver; CREATE ROLE stranger; CREATE ROLE "odd ""reader"});
for my $database (@databases)
{
	sql('postgres', "CREATE DATABASE $database OWNER stranger");
	sql($database, $history{$database});
}
sql('postgres', "CREATE DATABASE late_$_ TEMPLATE $_") for qw(v1_0 v1_1);
my %released = map { $_ => contents($node, $_) } @databases;
my $old = Lease::Session->connect($node, database => 'v1_1');
$old->must(q{SELECT lease_token('held', 'me')});

sub doctor { return (Lease::Ctl::run($node, 'doctor'))[1] }
my $old_library = qr/^hint +library +the server has loaded a lease\.so older than 1\.7\.1/m;
like(doctor(), $old_library, 'doctor gives a hint about a library without the security fixes');
sql('postgres', q{ALTER DATABASE postgres SET lease.version = '9.9.9'});
like(doctor(), $old_library, 'a placeholder for lease.version does not hide the old library');
sql('postgres', 'ALTER DATABASE postgres RESET ALL');

# Replaces the files, as a package does.
system_or_bail('cp', '-a', '--remove-destination', "$ENV{LEASE_DEST}/.", "$dir/files");
unlike(doctor(), $old_library, 'new files end the hint, without ALTER EXTENSION');
like($old->send('ALTER EXTENSION lease UPDATE')->answer->{message}, qr/older library/, 'an update in a session with the old library names the cause');
is(differences($node, $released{v1_0}, restored_copy($node, 'v1_0', 'old_1_0')), 'dist_lock|pg_database_owner|SELECT|f',
	'a dump of 1.0 keeps data and rights, and the owner of the database gains what its own dumps need');
is(differences($node, $released{v1_1}, restored_copy($node, 'v1_1', 'old_1_1')),
	'dist_lock_note|pg_database_owner|INSERT|f, dist_lock_note|pg_database_owner|SELECT|f, dist_lock|pg_database_owner|SELECT|f', 'so does a dump of 1.1');
sql('postgres', 'DROP DATABASE old_1_0; DROP DATABASE old_1_1');

my $scripts = "$dir/files" . (run_command([ $ENV{PG_CONFIG}, '--sharedir' ]))[0] . '/extension';
is(join(' ', grep { !-e "$scripts/lease--$_.sql" } sql_versions_from('1.3')), '', 'the server has the released install scripts');

# The privileges of one routine are changed, if possible of one that the next update replaces.
my %replaced = ('1.2' => 'lease_try_once', '1.3' => 'dist_lock_check_run', '1.4' => 'dist_lock_purge_keys');
for my $version (sql_versions_from('1.2'))
{
	my $database = "v$version" =~ tr/./_/r;
	my $routine = $replaced{$version} // 'lease_run_forget';
	my $on_runs = $version eq '1.2' ? 'DELETE' : 'ALL';    # The update from 1.2 revokes the others.
	sql('postgres', "CREATE DATABASE $database OWNER stranger");
	sql($database, qq{CREATE EXTENSION lease VERSION '$version'; $changes $notes;
		REVOKE EXECUTE ON FUNCTION $routine FROM PUBLIC; GRANT EXECUTE ON FUNCTION $routine TO app, leaver;
		GRANT $on_runs ON dist_lock_own_run TO app, leaver;
		SELECT lease_run_finish('done', lease_try_once('done', 'me', '1 d', 'key')), lease_try_once('running', 'me', '1 d', 'key')});
	sql('postgres', "CREATE DATABASE late_$database TEMPLATE $database");
	$released{$database} = contents($node, $database);
	is(differences($node, $released{$database}, restored_copy($node, $database, 'copy')),
		$version eq '1.2' ? 'dist_lock|pg_database_owner|SELECT|f' : '', "a dump of $version keeps data and rights");
	sql('postgres', 'DROP DATABASE copy');
	push @databases, $database;
}

my @late = map { "late_$_" } grep { $_ ne 'damaged' } @databases;
my %updated;
for my $database (@databases)
{
	sql($database, 'ALTER EXTENSION lease UPDATE');
	is(differences($node, $released{$database}, $database), $database =~ /^(?:v1_1|damaged)$/ ? 'dist_lock_note|app|INSERT|f' : '',
		"$database: an update keeps data and rights, and adds only what a restore needs");
	$updated{$database} = contents($node, $database);
}
is($old->must(q{SELECT note, waiters, lease_try(name, 'you', '1 h') FROM leases WHERE name = 'held'}), 'here|0|f', 'the library of 1.1 works with the new objects');
$old->end;
is(sql('v1_1', q{SELECT reloptions FROM pg_class WHERE relname = 'leases'}), '{security_barrier=true}', 'an update keeps the options of the view');

for my $use ('TABLE dist_lock_note', 'TABLE dist_lock_run', q{CALL lease_acquire_all('{}', 'me', '1 h')}, q{SELECT lease_release_all('nobody')},
	q{SELECT lease_hand_over('none', 'me')}, q{SELECT lease_reopen('none')}, q{CALL lease_purge_batches('1 d')})
{
	is(join(',', map { (Lease::Node::answer($node, "SET ROLE $_; $use", 'v1_0'))[1] } qw(stranger app)),
		'42501,', "only a role with the older right may run $use");
}
is(sql('v1_0', q{SELECT count(*) FROM pg_extension, unnest(extconfig) AS t WHERE has_table_privilege('stranger', t, 'SELECT')
	OR NOT has_table_privilege('app', t, 'SELECT') OR NOT has_table_privilege('app', t, 'INSERT')}), 0, 'each dumped table has the rights of dist_lock');

sql($_, 'DROP OWNED BY leaver') for @databases, @late;
sql('postgres', 'DROP ROLE leaver');
for my $database (@databases)
{
	is_deeply(contents($node, restored_copy($node, $database, 'copy')), $updated{$database}, "$database: a dump after the update and DROP ROLE keeps data and rights");
	sql('postgres', 'DROP DATABASE copy');
}

# The owner of a database has only the grants that version 1.0 has documented.
sql('postgres', 'CREATE DATABASE owned OWNER app');
sql('owned', 'CREATE EXTENSION lease; GRANT SELECT, INSERT ON dist_lock TO app');
system_or_bail('pg_dump', '-U', 'app', '-Fc', '-f', "$dir/dump", $node->connstr('v1_1'));
command_ok([ 'pg_restore', '-U', 'app', '--data-only', '-d', $node->connstr('owned'), "$dir/dump" ], 'rights on dist_lock let the owner restore into a new database');
is(sql('owned', q{SELECT note FROM leases WHERE state = 'held'}), 'here', 'the restore by the owner includes the notes');
command_ok([ 'pg_dump', '-U', 'app', '-f', "$dir/dump", $node->connstr('owned') ], 'rights on dist_lock let the owner dump a new database');

my $objects = slurp_file("$repository/test/upgrade/objects.sql");
sql('owned', 'DROP EXTENSION lease; CREATE EXTENSION lease');
sql('postgres', 'ALTER EXTENSION lease UPDATE');
is(sql('postgres', $objects), sql('owned', $objects), 'an updated database of 1.1 has the objects of a new one');

# pg_upgrade checks libraries with LOAD, which uses dynamic_library_path only for a name without a directory.
if ($places =~ /dynamic_library_path/)
{
	sql($_, q{UPDATE pg_proc SET probin = 'lease' WHERE probin LIKE '%/lease'}) for @databases, @late, qw(postgres owned);
}
Lease::Node::unhurt($node);
$node = pg_upgrade($node);
is_deeply(contents($node, $_), $updated{$_}, "$_: pg_upgrade keeps data and rights") for @databases;
for my $database (map { s/^late_//r } @late)
{
	sql("late_$database", 'ALTER EXTENSION lease UPDATE');
	is_deeply(contents($node, "late_$database"), $updated{$database}, "$database: an update after pg_upgrade has the same result");
}
is(sql($_, q{SELECT lease_renew('held', 'me', '1 h'), lease_try('cooling', 'me', '1 h'), lease_try('new', 'me', '1 h'), lease_token('new', 'me') > lease_token('held', 'me')}),
	't|f|t|t', "$_: tenures go on and tokens rise after pg_upgrade")
  for @databases;
$node->stop;
done_testing();
