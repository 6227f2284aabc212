# The owner of a database who is not a superuser. This role cannot create the extension, which is not trusted
# (doc/internals/overview.md has the reasons). It can use an existing extension like every role, and administer
# it as far as a superuser allows, including dump and restore.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Examples;
use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('owner');
$node->safe_psql('postgres', q{
	CREATE ROLE regress_lease_owner LOGIN CREATEDB;
	CREATE ROLE regress_lease_user LOGIN;
	CREATE DATABASE app OWNER regress_lease_owner;
	CREATE DATABASE copy OWNER regress_lease_owner});
sub as { return Lease::Session->connect($node, database => 'app', role => "regress_lease_$_[0]") }
my $admin = Lease::Session->connect($node, database => 'app');
my $owner = as('owner');

my $refused = $owner->send('CREATE EXTENSION lease')->answer;
is("$refused->{state} $refused->{message}", '42501 permission denied to create extension "lease"', 'the owner of a database may not make it');
is($admin->must(q{SELECT count(*) FROM pg_class WHERE relname LIKE 'dist_lock%'}), 0, 'and nothing of it is there');

$admin->must('CREATE EXTENSION lease');
is($owner->query(q{SELECT lease_try('job', 'a', '1 h'), lease_token('job', 'a') > 0, lease_release('job', 'a')}), 't|t|t', 'made by a superuser: the owner uses it');
for my $statement (q{SELECT lease_break('job')}, q{SELECT lease_purge('0')}, 'DELETE FROM dist_lock', 'DROP EXTENSION lease', 'ALTER EXTENSION lease UPDATE',
	q{CREATE INDEX ON dist_lock (lower(name))}, q{ALTER TABLE dist_lock ADD CHECK (true)})
{
	is($owner->query($statement), '42501', "not his: $statement");
}
is($owner->query('REVOKE EXECUTE ON FUNCTION lease_try(text, text, interval) FROM PUBLIC; SELECT has_function_privilege(\'regress_lease_user\', \'lease_try(text, text, interval)\', \'EXECUTE\')'),
	't', 'nor are the rights of others: his REVOKE does nothing');

# The privileges that a superuser can grant.
my $grants = examples('setup/database-owner.sql');
ok($grants, 'an example shows what to give him') or BAIL_OUT('no grants');
$admin->must($grants =~ s/\bapp_owner\b/regress_lease_owner/gr);
my $user = as('user');
is($user->query(q{SELECT lease_try('stuck', 'b', '1 h'), lease_try('kept', 'b', '1 h')}), 't|t', 'a user holds leases');
is($owner->query(q{SELECT lease_break('stuck'), lease_purge('0')}), 't|2', 'he breaks and purges');
is($owner->query(q{CALL lease_purge_batches('1 d')}), '0', 'also in batches');
is($owner->query(q{SELECT name FROM dist_lock}), 'kept', 'and reads the table');
is($owner->query(q{CREATE INDEX ON dist_lock (lower(name))}), '42501', 'what runs as the table\'s owner is still not his');

# The owner dumps and restores the database, in which a superuser has created the extension.
my @as_owner = ('-h', $node->host, '-p', $node->port, '-U', 'regress_lease_owner');
my $file = $node->basedir . '/app.dump';
$user->must(q{SELECT lease_set_note('kept', 'b', 'here')});
command_ok([ 'pg_dump', @as_owner, '-Fc', '-f', $file, 'app' ], 'he dumps his database');
$node->safe_psql('copy', 'CREATE EXTENSION lease;' . $grants =~ s/\bapp_owner\b/regress_lease_owner/gr);
command_ok([ 'pg_restore', @as_owner, '-d', 'copy', '--no-comments', '--exit-on-error', $file ], 'he restores the leases into another');
is($node->safe_psql('copy', q{SELECT owner, note FROM leases WHERE state = 'held'}), 'b|here', 'which are held there, with their notes');

# The old objects belong to the installer, and the new ones to the superuser who updates.
{
	$admin->must($_) for 'CREATE DATABASE demoted', 'CREATE ROLE installer SUPERUSER';
	my $session = Lease::Session->connect($node, database => 'demoted');
	$session->must(q{SET ROLE installer; CREATE EXTENSION lease VERSION '1.3'; RESET ROLE; ALTER ROLE installer NOSUPERUSER});
	$session->must('ALTER EXTENSION lease UPDATE; SET ROLE regress_lease_user');
	is($session->query(q{SELECT lease_run_finish('job', lease_try_once('job', 'a', '1 h', 'key')), lease_run_forget('job', 'key')}),
		'|t', 'runs work after an update, although the installer is no superuser any more');
	$session->quit;
}

# The owner drops the database. With FORCE, the owner may end his own sessions, but not the keeper.
{
	local $ENV{PGUSER} = 'regress_lease_owner';
	my $attached = Lease::Session->connect($node, database => 'copy');
	my $dropper = Lease::Session->connect($node);
	is($attached->must(q{SELECT lease_try('job', 'me', '1 h'), lease_attach('job', 'me')}), 't|t', 'he attaches a lease');
	is($dropper->query('DROP DATABASE copy WITH (FORCE)'), '42501', 'DROP DATABASE WITH (FORCE) is refused while there is a keeper');
	$attached->quit;
	is($dropper->query('DROP DATABASE copy'), '', 'without FORCE it waits until the keeper has gone');
	$attached = Lease::Session->connect($node, database => 'app');
	is($attached->must(q{SELECT lease_try('job', 'me', '1 h'), lease_attach('job', 'me')}), 't|t', 'he attaches another');
	$admin->must('GRANT pg_signal_backend TO regress_lease_owner');
	$_->quit for $admin, $owner, $user;    # superusers, as whom they logged in
	eventually($dropper, q{SELECT count(*) = 2 FROM pg_stat_activity WHERE datname = 'app'});
	my $answer = $dropper->send('DROP DATABASE app WITH (FORCE)')->answer;
	is($answer->{message}, '', 'a member of pg_signal_backend may');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
