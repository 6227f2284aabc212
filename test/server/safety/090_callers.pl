# Every C function works wherever PostgreSQL runs users' code, also if each lock empties the catalog caches.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

# Each of these is true however often it runs, because the planner may evaluate it too.
my $try = q{lease_try('job', 'me', '1 h')};
my $idle = q{lease_try('idle', 'me', '1 h') AND lease_release('idle', 'me')};
my $fence = q{lease_fence('job', lease_token('job', 'me')) IS NOT NULL};
my %functions = (
	lease_try => q{lease_try(gen_random_uuid()::text, 'new', '1 h') AND NOT lease_try('busy', 'me', '1 h')},
	lease_renew => "$try AND lease_renew('job', 'me', '1 h')",
	lease_release => "$try AND lease_release('job', 'me')",
	lease_release_nowait => q{lease_try('brief', 'me', '1 h') AND lease_release_nowait('brief', 'me')},
	lease_token => "$try AND lease_token('job', 'me') > 0",
	lease_fence => "$try AND $fence",
	lease_fenced => "$try AND $fence AND write_fenced()",
	lease_attach => q{lease_try('kept', 'kept', '1 h') AND lease_attach('kept', 'kept')},
	lease_detach => "$try AND lease_attach('job', 'me') AND lease_detach('job', 'me')",
	lease_set_note => "$try AND lease_set_note('job', 'me', 'note')",
	lease_hand_over => "$try AND lease_hand_over('job', 'me', 'next') AND lease_release('job', 'next')",
	lease_reopen => "$try AND lease_release('job', 'me', '1 h') AND lease_reopen('job')",
	lease_break => "$try AND lease_break('job')",
	lease_try_any => q{lease_try_any('{busy, job}', 'me', '1 h') = 'job'},
	lease_try_all => q{cardinality(lease_try_all('{job, other}', 'me', '1 h')) = 2},
	lease_renew_all => "$try AND lease_renew_all('{job}', 'me', '1 h') = '{job}'",
	lease_release_all => "$try AND lease_release_all('me') @> '{job}'",
	dist_lock_places => q{(lease_poll('busy', 'me', '1 h')).position > 0 AND EXISTS (SELECT FROM dist_lock_places())},
	lease_poll => q{(lease_poll('job', 'me', '1 h')).token > 0 AND (lease_poll('busy', 'me', '1 h')).position > 0},
	lease_poll_all => q{cardinality((lease_poll_all('{job, other}', 'me', '1 h')).tokens) = 2},
	lease_try_each => q{(lease_try_each('{job}', '{me}', '{1 h}'))[1] > 0},
	lease_renew_each => "$try AND lease_renew_each('{job}', '{me}', '{1 h}', '{NULL}') = '{t}'",
	lease_release_each => "$try AND lease_release_each('{job}', '{me}', '{NULL}') = '{1}'",
	lease_purge => "$idle AND lease_purge('0') > 0",
	dist_lock_purge_leases => "$idle AND dist_lock_purge_leases('{idle}', '0') = 1",
	lease_activity => "$try AND EXISTS (SELECT FROM lease_activity() WHERE name = 'job')",
	lease_skip_recovery => 'NOT lease_skip_recovery()',
	lease_recovery_end => 'lease_recovery_end() IS NULL');
my %procedures = (
	lease_acquire => q{CALL lease_acquire('busy', 'me', '1 h', '20 ms', n); ASSERT n IS NULL},
	lease_acquire_all => q{CALL lease_acquire_all('{job, other}', 'me', '1 h', NULL, tokens); ASSERT cardinality(tokens) = 2},
	lease_watch => q{CALL lease_watch('nobody', NULL, '20 ms', n); ASSERT n IS NULL},
	lease_purge_batches => "ASSERT $idle; CALL lease_purge_batches('0', n); ASSERT n > 0");

# The last statement of each place returns 1. A statement in brackets is sent with Parse, Bind and Execute.
my $pruned = 'SELECT key FROM partitioned WHERE key = as_stable()';
my %places = (
	'constant folding' => ['SELECT as_immutable()'],
	'constant folding at Bind' => [ ['SELECT as_immutable()'] ],
	'partition pruning at Bind' => [ [$pruned] ],
	'partition pruning at EXECUTE' => [ "DEALLOCATE ALL; PREPARE pruned AS $pruned", 'EXECUTE pruned', 'EXECUTE pruned' ],
	'a cursor WITH HOLD' => [ 'CLOSE ALL', 'DECLARE held CURSOR WITH HOLD FOR SELECT as_volatile()', 'FETCH held' ],
	'a deferred trigger' => ['INSERT INTO deferring VALUES (1) RETURNING key'],
	'a deferred trigger at COMMIT' => [ 'BEGIN', 'INSERT INTO deferring VALUES (1)', 'COMMIT', 'SELECT 1' ],
	'a procedure after COMMIT' => ['CALL after_commit(1)'],
	'a procedure after ROLLBACK' => ['CALL after_rollback(1)'],
	'a procedure after ROLLBACK, with Bind' => [ ['CALL after_rollback(1)'] ]);

my $node = Lease::Node::make('callers');
my $admin = Lease::Session->connect($node);
$admin->must(q{
	CREATE ROLE app LOGIN;
	GRANT CREATE ON SCHEMA public TO app;
	GRANT EXECUTE ON ALL ROUTINES IN SCHEMA public TO app;
	SELECT lease_try('busy', 'rival', '1 h')});
is( join("\n", sort keys %functions, keys %procedures),
	$admin->must(q{SELECT proname FROM pg_proc WHERE probin = '$libdir/lease' ORDER BY 1}),
	'the test calls every C function');

my $app = Lease::Session->connect($node, user => 'app');
$app->must(q{
	CREATE TABLE partitioned (key int) PARTITION BY LIST (key);
	CREATE TABLE one PARTITION OF partitioned FOR VALUES IN (1);
	CREATE TABLE two PARTITION OF partitioned FOR VALUES IN (2);
	INSERT INTO partitioned VALUES (1), (2);
	CREATE TABLE fenced (key int);
	CREATE TRIGGER fenced BEFORE INSERT ON fenced EXECUTE FUNCTION lease_fenced('job');
	CREATE FUNCTION write_fenced() RETURNS boolean LANGUAGE sql AS 'INSERT INTO fenced VALUES (1) RETURNING true';
	CREATE TABLE deferring (key int);
	CREATE FUNCTION as_trigger() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ASSERT as_volatile() = 1; RETURN NULL; END';
	CREATE CONSTRAINT TRIGGER later AFTER INSERT ON deferring INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION as_trigger()});

# Makes the routines of all places run this call. The functions are in SQL where possible, because the extension does
# not look at the portal when PL/pgSQL calls it.
sub define_callers
{
	my ($statement, $condition) = @_;
	my $begin = 'LANGUAGE plpgsql AS $$ DECLARE n bigint; tokens bigint[]; BEGIN';
	my $body = $condition ? "LANGUAGE sql AS \$\$ SELECT ($condition)::int \$\$" : "$begin $statement; RETURN 1; END \$\$";
	$app->must("CREATE OR REPLACE FUNCTION as_volatile() RETURNS int $body");
	$app->must("CREATE OR REPLACE FUNCTION as_$_() RETURNS int $_ RETURN as_volatile()") for qw(stable immutable);
	$app->must("CREATE OR REPLACE PROCEDURE after_$_(INOUT result int) $begin $_; $statement; END \$\$") for qw(commit rollback);
	return;
}

# Returns the result of the last statement, or the first SQLSTATE.
sub result_of
{
	my (@statements) = @_;
	for my $statement (@statements)
	{
		my $sent = ref $statement ? $app->send_pipeline($statement) : $app->send($statement);
		last if $sent->answer->{state};
	}
	return $app->got;
}

sub call_from_all_places
{
	my ($setup) = @_;
	for my $name (sort keys %functions, keys %procedures)
	{
		define_callers($procedures{$name} // "ASSERT $functions{$name}", $functions{$name});
		my %got = map { $_ => result_of(@{ $places{$_} }) } sort keys %places;
		my %expected = map { $_ => $name eq 'lease_purge_batches' && !/procedure/ ? '2D000' : 1 } keys %places;
		is_deeply(\%got, \%expected, "$name, $setup");
	}
	return;
}

sub wait_and_win
{
	my ($call, $title) = @_;
	$admin->must(q{SELECT lease_break('awaited'), 1 / lease_try('awaited', 'rival', '1 h')::int});
	waiting($admin, $app, $call);
	$admin->must(q{SELECT lease_release('awaited', 'rival')});
	$app->answer;
	return is($admin->query(q{SELECT owner FROM dist_lock WHERE name = 'awaited'}), 'me', "a CALL waits and wins $title");
}

call_from_all_places('on the plain table');
define_callers(q{CALL lease_acquire('awaited', 'me', '1 h', NULL, n)});
wait_and_win("CALL after_$_(1)", "after $_") for qw(COMMIT ROLLBACK);

$admin->must(q{
	CREATE FUNCTION is_allowed() RETURNS boolean LANGUAGE plpgsql AS 'BEGIN PERFORM FROM pg_am; RETURN true; END';
	ALTER TABLE dist_lock ADD CONSTRAINT allowed CHECK (is_allowed())});
wait_and_win(q{CALL lease_acquire_all('{awaited, checked}', 'me', '1 h')}, 'with a constraint that runs a query');

$admin->must(q{
	ALTER TABLE dist_lock DROP CONSTRAINT allowed;
	CREATE TABLE referring (name text REFERENCES dist_lock ON DELETE CASCADE);
	CREATE TABLE audit (name text);
	CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO public.audit VALUES (NEW.name); RETURN NULL; END';
	CREATE TRIGGER audit AFTER INSERT OR UPDATE ON dist_lock FOR EACH ROW EXECUTE FUNCTION audit()});
call_from_all_places('with a foreign key and a trigger');
for my $level ('READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE')
{
	$app->must("SET default_transaction_isolation = '$level'");
	wait_and_win(q{CALL lease_acquire('awaited', 'me', '1 h')}, "with a trigger, under $level");
}
$app->must('RESET default_transaction_isolation');

SKIP:
{
	skip 'debug_discard_caches needs the server with assertions of make test-memory', 1 if !Lease::Node::has_assertions($node);
	$admin->must('GRANT SET ON PARAMETER debug_discard_caches TO app');
	for my $name (sort keys %functions, keys %procedures)
	{
		define_callers('SET debug_discard_caches = 1; ' . ($procedures{$name} // "ASSERT $functions{$name}") . '; RESET debug_discard_caches');
		is($app->send('CALL after_commit(1)')->got(300), 1, "$name, without caches");
	}
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
