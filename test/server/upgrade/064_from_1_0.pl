# Moves a database of version 1.0 to the current version, by an update and by dump and restore. Checks that
# each lease is unchanged and works, also for sessions that still have the library of version 1.0. An updated
# database must have the same objects as a new one.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Keeper;
use Lease::Releases qw(install_extension_of);
use PostgreSQL::Test::Utils;
use Test::More;

my $repository = "$FindBin::Bin/../../..";
my ($current) = slurp_file("$repository/lease.control") =~ /^default_version = '(.*)'$/m;

# The server finds these files before its own. They begin with those of version 1.0.
my $places = $ENV{LEASE_DEST} ? slurp_file($ENV{TEMP_CONFIG}) : '';
my $files = PostgreSQL::Test::Utils::tempdir() . '/files';
my $released = "$repository/build/1.0";
my ($major) = qx($ENV{PG_CONFIG} --version) =~ /(\d+)/;
my $is_real = $places && -e "$released/Makefile" && $major < 19;
if ($is_real)
{
	install_extension_of('1.0', $files);
	$places =~ s/\Q$ENV{LEASE_DEST}\E/$files/g;
}
else
{
	my $reason =
	    !$places ? 'needs a server that loads an extension from another folder'
	  : $major >= 19 ? "does not compile for PostgreSQL $major"
	  : 'needs the git history';
  SKIP: { skip "the library of version 1.0 $reason, so the current one fills the database", 1 }
}
my $node = Lease::Node::make('from_1_0', $places =~ /^(\w+) = '(.*)'$/mg);
sub connected { return Lease::Session->connect($node, @_) }

# One lease of each kind, and changes that administrators make to an extension.
my $old = connected();
$old->must(q{DROP EXTENSION lease; CREATE EXTENSION lease VERSION '1.0'});
$old->must(q{
	CREATE ROLE regress_lease_job;
	CREATE ROLE regress_lease_operator;
	REVOKE EXECUTE ON FUNCTION lease_try(text, text, interval) FROM PUBLIC;
	GRANT EXECUTE ON FUNCTION lease_try(text, text, interval) TO regress_lease_job;
	GRANT EXECUTE ON FUNCTION lease_break(text), lease_purge(interval) TO regress_lease_operator;
	GRANT SELECT ON dist_lock TO regress_lease_operator;
	SET ROLE regress_lease_job;
	SELECT lease_try('held', 'me', '1 h'), lease_try('cooling', 'me', '1 h'), lease_release('cooling', 'me', '1 h'), lease_try('expired', 'me', '1 us'),
		lease_try('released', 'me', '1 h'), lease_release('released', 'me'), lease_try('broken', 'me', '1 h');
	RESET ROLE;
	SELECT lease_break('broken');
	INSERT INTO dist_lock (name, token) VALUES ('inserted', 7);
	INSERT INTO dist_lock (name, token, owner, expiry) VALUES ('inserted for me', 7, 'me', 'infinity');
	INSERT INTO dist_lock (name, token, expiry) VALUES ('closed', 7, 'infinity');
	INSERT INTO dist_lock (name, token) SELECT 'token ahead', last_value + 1000000 FROM dist_lock_token});
my $history = q{CREATE TRIGGER history AFTER INSERT OR UPDATE ON dist_lock FOR EACH ROW EXECUTE FUNCTION keep_history()};
my $column = q{ALTER TABLE dist_lock ADD COLUMN note text DEFAULT 'by default'};
$old->must(qq{
	CREATE TABLE history (name text, note text);
	CREATE FUNCTION keep_history() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.history VALUES (NEW.name, NEW.note); RETURN NULL; END';
	$column; $history;
	CREATE VIEW report AS SELECT name, state FROM leases;
	UPDATE dist_lock SET note = 'mine' WHERE name = 'expired';
	TRUNCATE history});
my $rows = q{SELECT d FROM dist_lock AS d WHERE name <> 'attached' ORDER BY name};
my $before = $old->must($rows);
is($old->must(q{SELECT string_agg(concat_ws(' ', name, state), ', ' ORDER BY name) FROM report}),
	'broken free, closed cooling, cooling cooling, expired expired, held held, inserted free, inserted for me held, released free, token ahead free',
	'version 1.0 has leases in each state');

# Replaces the files, as a package does. The database is not updated yet.
system_or_bail('cp', '-a', '--remove-destination', "$ENV{LEASE_DEST}/.", $files) if $is_real;
my $new = connected();
is($new->query("SELECT $_"), '42883', "before the update there is no $_") for 'lease_reopen(NULL)', q{lease_try_all('{a}', 'me', '1 h')}, q{lease_set_note('held', 'me', 'here')};
is($new->query(q{BEGIN; SELECT lease_try('own', 'me', '1 h'); CALL lease_acquire('own', 'me', '1 h', '10 ms', -1); ROLLBACK}), "t\n",
	'but lease_acquire starts only a new tenure with the token -1');

# Checks that each lease is as version 1.0 left it, and that old and new functions work on it.
sub goes_on
{
	my ($session, $test) = @_;
	local $Test::Builder::Level = $Test::Builder::Level + 1;
	my $highest = $session->must('SELECT max(token) FROM dist_lock');

	is($session->must(q{SELECT extversion FROM pg_extension WHERE extname = 'lease'}), $current, "$test: the current version");
	is($session->must($rows), $before, "$test: every row is the same");
	is($session->must(q{SELECT string_agg(has_function_privilege(role, function, 'EXECUTE')::text, ' ' ORDER BY role, function)
			FROM unnest('{regress_lease_job,regress_lease_operator}'::text[]) AS role, unnest('{lease_break(text),"lease_try(text, text, interval)"}'::text[]) AS function}),
		'false true true false', "$test: granted and revoked privileges are kept");
	is($session->query(q{SET ROLE regress_lease_job; SELECT lease_try('held', 'me', '1 h'), lease_renew('held', 'me', '1 h'), lease_try('held', 'you', '1 h'),
			lease_try('inserted for me', 'me', '1 h'), lease_try('closed', 'me', '1 h'),
			lease_try('cooling', 'me', '1 h'), lease_reopen('cooling'), lease_try('cooling', 'me', '1 h'), lease_try('expired', 'you', '1 h')}),
		't|t|f|t|f|f|t|t|t', "$test: tenures and cooling times go on");
	is($session->query(q{RESET ROLE; SELECT takeovers, last_end, note FROM dist_lock WHERE name = 'expired'}), '1|expired|mine', "$test: an expired tenure is taken over");
	is($session->must(qq{SELECT lease_try('token ahead', 'me', '1 h'), lease_token('token ahead', 'me') > $highest, lease_try('new', 'me', '1 h'), lease_token('new', 'me') > $highest}),
		't|t|t|t', "$test: new tokens are higher than a token that was inserted manually");
	is($session->must(q{SELECT string_agg(DISTINCT concat_ws(' ', name, note), ', ') FROM history WHERE name IN ('expired', 'new')}),
		'expired mine, new by default', "$test: the trigger and the column of an administrator work");
	is($session->must(q{CALL lease_purge_batches('0')}), 3, "$test: a purge deletes the rows of free leases");

	is($session->must(q{SELECT lease_try_all('{held,second,third}', 'me', '1 h') IS NOT NULL, lease_set_note('held', 'me', 'here'), lease_hand_over('third', 'me', 'you');
			SELECT string_agg(concat_ws(' ', name, owner, note), ', ' ORDER BY name) FROM leases WHERE name IN ('held', 'second', 'third')}),
		"t|t|t\nheld me here, second me, third you", "$test: a lease of version 1.0 is taken with others, and has a note");
	is($session->must(q{SELECT lease_release_all('you')}), '{expired,third}', "$test: all leases of an owner are released");
	$session->must('SET ROLE regress_lease_operator');
	is($session->query($_), '42501', "$test: a role that may not call lease_try may not call $_") for q{SELECT lease_try_all('{new}', 'me', '1 h')}, q{CALL lease_acquire_all('{new}', 'me', '1 h')};
	$session->must('RESET ROLE');
	return;
}

# A dump does not contain columns and triggers that were added to a table of an extension.
my $dump = $node->basedir . '/dump.sql';
my @host = ('-h', $node->host, '-p', $node->port);
command_ok([ 'pg_dump', @host, '-f', $dump, 'postgres' ], 'dump of version 1.0');
$node->safe_psql('postgres', 'CREATE DATABASE restored');
$node->safe_psql('restored', "CREATE EXTENSION lease; $column");
command_ok([ 'psql', '-X', '-q', '-v', 'ON_ERROR_STOP=1', @host, '-o', File::Spec->devnull, '-f', $dump, 'restored' ], 'restored');
my $restored = connected(database => 'restored');
$restored->must($history);
goes_on($restored, 'dump and restore');

# Attached after the dump, in which the row could expire before the keeper renews it.
my $attached = connected();
attached($attached, '9 s', 'attached');
my $token = held($new, 'attached');
$new->must('ALTER EXTENSION lease UPDATE');
goes_on($new, 'update');
is($old->query(q{SELECT lease_renew('held', 'me', '1 h'), lease_try('held', 'you', '1 h'), lease_try('cooling', 'you', '1 h')}), 't|f|f', 'a session with the library of version 1.0 works beside others');
is($new->must(q{SELECT note FROM leases WHERE name = 'held'}), 'here', 'its renewal keeps the note');
is($new->must(q{SELECT lease_release('held', 'me')}) . $old->must(q{SELECT lease_try('held', 'me', '1 h')}) . $new->must(q{SELECT note FROM leases WHERE name = 'held'}), 'tt', 'its next tenure has none');
is($old->query(q{SELECT lease_release_all('me')}), '42883', 'it has no new functions before it connects again') if $is_real;
my $renewed = $new->must(q{SELECT renewed_at FROM dist_lock WHERE name = 'attached'});
ok(eventually($new, qq{SELECT renewed_at > '$renewed' FROM dist_lock WHERE name = 'attached'}, 10), 'the keeper renews an attached lease after the update');
is(held($new, 'attached'), $token, 'the attached lease keeps its token');
$attached->quit;
ok(eventually($new, q{SELECT state = 'free' AND last_end = 'released' FROM leases WHERE name = 'attached'}, 10), 'the end of its session releases it');

# The objects of a new database.
my $objects = slurp_file("$repository/test/upgrade/objects.sql");
$node->safe_psql('postgres', q{CREATE DATABASE updated; CREATE DATABASE fresh});
$node->safe_psql('fresh', 'CREATE EXTENSION lease');
$node->safe_psql('updated', q{CREATE EXTENSION lease VERSION '1.0'; ALTER EXTENSION lease UPDATE});
is($node->safe_psql('updated', $objects), $node->safe_psql('fresh', $objects), 'an updated database has the objects of a new one');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
