# Maintenance runs the code of a table's owner in the session of an administrator or of autovacuum. In neither form does
# that code get the administrator's privileges on other roles' leases, and members of a role keep theirs elsewhere.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Session;
use Test::More;

my $node = Lease::Node::with_both_forms('maintenance', streaming => 1, autovacuum_naptime => 1, max_prepared_transactions => 1);
$node->safe_psql('postgres', 'CREATE ROLE guest LOGIN; CREATE ROLE team LOGIN; CREATE ROLE member LOGIN IN ROLE team');

# While the table `call` has rows, each evaluation of the index makes these calls, and records that in `made`.
my $guests_objects = <<'SQL';
CREATE TABLE call (command text);
CREATE TABLE made ();
CREATE FUNCTION make_calls() RETURNS void LANGUAGE plpgsql SET search_path = guest, public AS $$
DECLARE
    command text;
BEGIN
    FOR command IN TABLE call LOOP
        BEGIN
            EXECUTE command;
        EXCEPTION WHEN insufficient_privilege OR SQLSTATE 'LEASE' THEN
        END;
        INSERT INTO made DEFAULT VALUES;
    END LOOP;
END $$;
CREATE FUNCTION indexed(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM guest.make_calls(); RETURN n; END';
CREATE TABLE own WITH (autovacuum_enabled = off, autovacuum_analyze_threshold = 0) AS SELECT 1 AS n;
CREATE INDEX ON own (indexed(n));
CREATE MATERIALIZED VIEW summary AS SELECT indexed(n) FROM own;
SQL
my %maintenance = (
	ANALYZE => 'ANALYZE guest.own',
	REINDEX => 'REINDEX TABLE guest.own',
	'VACUUM FULL' => 'VACUUM FULL guest.own',
	REFRESH => 'REFRESH MATERIALIZED VIEW guest.summary',
	autovacuum => 'ALTER TABLE guest.own RESET (autovacuum_enabled); UPDATE guest.own SET n = n; SELECT pg_stat_force_next_flush()');
my $state = 'SELECT d::text FROM dist_lock AS d UNION ALL SELECT r::text FROM dist_lock_run AS r UNION ALL SELECT note FROM dist_lock_note ORDER BY 1';

for my $form (qw(extension hosted))
{
	my $admin = Lease::Session->connect($node, database => $form);
	my ($guest, $team, $member) = map { Lease::Session->connect($node, database => $form, user => $_) } qw(guest team member);
	$admin->must('CREATE SCHEMA AUTHORIZATION guest; REVOKE EXECUTE ON ROUTINE lease_try, lease_acquire FROM PUBLIC; GRANT EXECUTE ON FUNCTION lease_try TO team');
	my $token = $team->must(q{SELECT lease_try_once('job', 'a', '1 h', 'key')});
	$team->must(q{SELECT lease_try('cooling', 'a', '1 h'), lease_release('cooling', 'a', '1 h'), lease_try('idle', 'a', '1 us')});
	my $before = $admin->must($state);

	$guest->must($guests_objects);
	$guest->must("INSERT INTO call VALUES (\$\$$_\$\$)") for (
		"SELECT lease_run_finish('job', $token)",
		q{UPDATE dist_lock_held_run SET succeeded = true, finished_at = now()},
		q{SELECT lease_set_note('job', 'a', 'note')},
		q{SELECT lease_renew('job', 'a', '2 h')},
		q{SELECT lease_hand_over('job', 'a', 'b')},
		q{SELECT lease_release('job', 'a'), lease_release_each('{job}', '{a}', '{NULL}'), lease_release_all('a')},
		q{SELECT lease_reopen('cooling')},
		q{SELECT dist_lock_purge_leases('{idle}', '0')},
		q{SELECT lease_try_each('{new}', '{a}', '{1 h}')},
		$form ne 'hosted' ? () : (
			q{SELECT lease_internal.release_async('{job}', '{a}', '{NULL}', false)},
			q{SELECT lease_internal.purge_round('0', true, '')},
			q{SELECT lease_internal.acquire_or_queue(false, '{new}', 'a', '1 h', false, now(), '0', NULL, false)}));
	for my $kind (sort keys %maintenance)
	{
		$admin->must($_) for 'DELETE FROM guest.made', $maintenance{$kind};
		ok(eventually($admin, 'SELECT count(*) > 0 FROM guest.made'), "$form: $kind runs the code of the table's owner");
		is($admin->must($state), $before, "$form: that code changes no lease or run in $kind");
	}
	$admin->must('DROP SCHEMA guest CASCADE; GRANT CREATE ON SCHEMA public TO team');

	is($team->query(q{CREATE MATERIALIZED VIEW own AS SELECT lease_token('job', 'a'); REFRESH MATERIALIZED VIEW own; TABLE own}),
		$token, "$form: a role uses its own leases in maintenance");
	$member->must('LISTEN lease_internal');
	is($member->query("BEGIN; SELECT lease_run_finish('job', $token); PREPARE TRANSACTION 'run'"), '', "$form: a member finishes the run in a prepared transaction");
	$member->query(q{COMMIT PREPARED 'run'});
	is($member->must('SELECT pg_listening_channels()'), 'lease_internal', "$form: it keeps listening");

	# The wrapper's owner has no privileges of the holder's role, and the snapshot hides the renewal.
	$admin->must(q{GRANT EXECUTE ON FUNCTION lease_try TO guest;
		CREATE FUNCTION wrapper(command text, OUT result text) LANGUAGE plpgsql SECURITY DEFINER AS 'BEGIN EXECUTE command INTO result; END';
		ALTER FUNCTION wrapper OWNER TO guest});
	$token = $team->must(q{SELECT wrapper($$SELECT lease_try_once('long', 'a', '3 s', 'key')$$)});
	$team->must("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT wrapper(\$\$SELECT lease_fence('long', $token)\$\$)");
	$admin->must(q{SELECT lease_renew('long', 'a', '1 h')});
	eventually($team, q{SELECT expiry < clock_timestamp() FROM leases WHERE name = 'long'}) or BAIL_OUT('the snapshot shows the renewal');
	$team->query("SELECT wrapper(\$\$SELECT lease_run_finish('long', $token)\$\$); COMMIT");
	is($admin->must(q{SELECT state FROM lease_runs WHERE name = 'long'}), 'succeeded', "$form: a definer wrapper finishes a REPEATABLE READ run after more than one TTL");
}

my $standby = Lease::Node::standby_of($node, 'standby');
is(Lease::Session->connect($standby, database => 'hosted', user => 'member')->query(q{SELECT lease_token(name, 'a') = token FROM leases WHERE name = 'job'}),
	't', 'a member reads its token on a standby');

Lease::Node::unhurt($node);
$_->stop for $standby, $node;
done_testing();
