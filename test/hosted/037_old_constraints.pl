# A database of version 1.8 keeps the constraints of dist_lock until its owner drops them, and its dump can be restored
# over a newer installation.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Hosted;
use Lease::Node;
use Lease::Releases qw(need_sources);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

need_sources('1.8');
local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('old_constraints');
sub script { my ($name) = @_; return Lease::Hosted::script($node, 'postgres', $name, '-U', 'tenant') }
my ($owner, $job) = map { Lease::Session->connect($node, user => 'tenant') } 1 .. 2;
my @connection = ('-U', 'tenant', '-d', $node->connstr('postgres'));
my $dump = $node->basedir . '/dump';
my $constraints = q{SELECT count(*) FROM pg_constraint WHERE conrelid = 'dist_lock'::regclass AND contype = 'c'};
my $rows = join '; ', map { "TABLE $_" } qw(dist_lock dist_lock_run lease_internal.gate);

# This is the optional statement of the upgrade notes.
my $drop = <<'SQL';
BEGIN;
SET LOCAL lock_timeout = '200ms';
ALTER TABLE dist_lock DROP CONSTRAINT IF EXISTS dist_lock_name_check, DROP CONSTRAINT IF EXISTS dist_lock_owner_check;
COMMIT;
SQL

is($owner->must($constraints), 0, 'a new installation has no CHECK constraints');
is($owner->query($drop), '', 'the optional statement succeeds without them');

is(script('remove-hosted') . script('../build/1.8/sql/lease-hosted'), '', 'version 1.8 is installed');
$job->must(q{SELECT lease_try_once('job', 'a', '1 h', 'key')});
my $dumped = $owner->must($rows);
command_ok([ 'pg_dump', '-Fc', '-f', $dump, @connection ], 'it is dumped');

$job->must('BEGIN; LOCK dist_lock IN EXCLUSIVE MODE');
is(script('lease-hosted'), '', 'an upgrade needs only the lock of a reader on dist_lock');
is($owner->must($constraints), 2, 'it keeps the constraints');
is($owner->query($drop), '55P03', 'the optional statement gives up while the table is in use');
$_->must('ROLLBACK') for $owner, $job;
is($owner->query($drop), '', 'it succeeds later');
is($owner->must($constraints), 0, 'it drops both constraints');
like($job->query(q{CALL lease_acquire('after the dump', 'a', '1 h')}), qr/^\d{16}$/, 'an open session goes on working');

my (undef, $errors) = run_command([ 'pg_restore', '--clean', @connection, $dump ]);
is_deeply([ grep { !/schema "?lease_internal\b|\.acquire_round\(.* does not exist/ } $errors =~ /ERROR: +(.*)/g ], [],
	'pg_restore --clean drops everything but the schema, and a helper that the upgrade has already dropped');
is($owner->must($rows), $dumped, 'the tables have exactly the rows of the dump');
is(script('lease-hosted'), '', 'the script upgrades the restored installation');
like($job->query(q{CALL lease_acquire('after the restore', 'a', '1 h')}), qr/^\d{16}$/, 'the open session uses the restored routines');

is(script('remove-hosted'), '', 'the upgraded installation can be removed');
is($owner->must(q{SELECT count(*) FROM pg_shdepend WHERE refobjid = 'tenant'::regrole AND dbid <> 0}), 0, 'the removal leaves nothing');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
