# pg_repack copies the table of leases while it is in use, and waits for old transactions. The new table also
# has the changes of this time.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('repack');

sub sql { return $node->safe_psql('postgres', @_) }

my $program = sql(q{SELECT count(*) FROM pg_available_extensions WHERE name = 'pg_repack'})
  && qx(pg_repack --version 2>/dev/null);
plan skip_all => 'pg_repack is not installed for this server (its package may need a newer minor release of the server)'
  if !$program;

# Returns the leases without the columns that the keeper changes.
my $rows = q{SELECT string_agg(d::text, e'\n' ORDER BY name) FROM dist_lock d WHERE name <> 'attached'};

sql(q{CREATE EXTENSION pg_repack;
	SELECT lease_try(name, 'a', '1 hour') FROM unnest('{job,renewed,released,again,kept,idle}'::text[]) name;
	SELECT lease_release('idle', 'a')});
my $old_token = sql(q{SELECT lease_token('job', 'a')});
my $old_file = sql(q{SELECT pg_relation_filenode('dist_lock')});
my $holder = $node->background_psql('postgres');
$holder->query_safe(q{SELECT lease_try('attached', 'h', '9 s'), lease_attach('attached', 'h')});

my $old = $node->background_psql('postgres');
$old->query_safe(q{BEGIN; CREATE TABLE written_long_ago ()});
my ($out, $err) = ('', '');
my $repack = IPC::Run::start(
	[ 'pg_repack', '-h', $node->host, '-p', $node->port, '--no-kill-backend', 'postgres' ],
	'>', \$out, '2>', \$err, IPC::Run::timeout(120));
$repack->pump until $err =~ /Waiting for \d+ transactions? to finish/ || !$repack->pumpable;

is(sql(q{SELECT lease_break('job')}), 't', 'a break while pg_repack waits');
is(sql(q{SELECT lease_try('job', 'b', '1 hour')}), 't', 'a grant');
is(sql(q{SELECT lease_renew('renewed', 'a', '2 hours')}), 't', 'a renewal');
is(sql(q{SELECT lease_release('released', 'a')}), 't', 'a release');
is(sql(q{SELECT lease_release('kept', 'a', '1 day')}), 't', 'a release that keeps the lease');
is(sql(q{SELECT lease_release('again', 'a'), lease_try('again', 'c', '1 hour')}), 't|t', 'a release and a grant');
is(sql(q{SELECT lease_try('new', 'c', '1 hour')}), 't', 'a new lease');
is(sql(q{SELECT lease_purge('0 s')}), '2', 'a purge');
my $before = sql($rows);
my $renewed = sql(q{SELECT renewed_at FROM dist_lock WHERE name = 'attached'});
ok($node->poll_query_until('postgres', qq{SELECT renewed_at > '$renewed' FROM dist_lock WHERE name = 'attached'}),
	'the keeper renews meanwhile');

$old->query_safe('COMMIT');
ok($repack->finish, 'pg_repack ends well') or diag($err);
isnt(sql(q{SELECT pg_relation_filenode('dist_lock')}), $old_file, 'the table is another file');
is(sql($rows), $before, 'with every change');
is(sql(q{SELECT lease_try('job', 'c', '1 hour'), lease_token('job', 'a'), lease_token('job', 'b') IS NOT NULL}), 'f||t',
	'the lease has the holder who got it last');
is((Lease::Node::answer($node, "SELECT lease_fence('job', $old_token)"))[1], 'LEASE', 'the token from before is refused');
ok($holder->query_safe(q{SELECT lease_token('attached', 'h')}), 'the attached lease is still held');

# A session that has cached the old places of the rows still works.
is($holder->query_safe(q{SELECT lease_renew('attached', 'h', '1 hour')}), 't', 'and can be renewed');
$_->quit for $holder, $old;
Lease::Node::unhurt($node);
done_testing();
