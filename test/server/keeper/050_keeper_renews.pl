# The keeper renews attached leases with their last ttl, and does not renew leases that are no longer
# attached. A problem with one lease does not affect the others.
# TTLs are long, and the test advances the server's clock, so that a stall of the machine loses no lease.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Clock;
use Lease::Keeper;
use PostgreSQL::Test::Utils;
use Test::More;

my $clock = Lease::Clock->new;
my $node = $clock->make_node('renews', max_prepared_transactions => 5);
my $look = Lease::Session->connect($node);
my ($one, $two, $busy) = map { Lease::Session->connect($node) } 1 .. 3;
my $log = new_log($node);

sub column { return $look->must("SELECT $_[1] FROM dist_lock WHERE name = '$_[0]'") }

# Advances the clock in steps of ten seconds, with a round of the keeper after each.
sub let_pass
{
	my ($seconds) = @_;
	for (1 .. $seconds / 10)
	{
		$clock->advance(10);
		run_round($look);
	}
	return;
}

# Many leases with different histories at once. Then the test waits for a few ttls.
attached($one, '1 min', 'kept', 'detached', 'released', 'rolled back to', 'moved', 'extended');
attached($one, '1 h', 'shortened by renew', 'shortened by try', 'shortened by renew_all', 'shortened by acquire');
attached($one, '1 min', 'made longer');
my %token = map { $_ => held($look, $_) } 'kept', 'moved', 'made longer', 'shortened by renew';
$one->must(q{SELECT lease_try('not attached', 'me', '1 min')});
$one->must(q{BEGIN; SELECT lease_try('attach rolled back', 'me', '1 min'); COMMIT;
	BEGIN; SELECT lease_attach('attach rolled back', 'me'); ROLLBACK});
$one->must(q{BEGIN; SELECT lease_try('grant rolled back', 'me', '1 h'), lease_attach('grant rolled back', 'me'); ROLLBACK});
$one->must(q{BEGIN; SELECT lease_try('attach rolled back to', 'me', '1 min');
	SAVEPOINT s; SELECT lease_attach('attach rolled back to', 'me'); ROLLBACK TO s; COMMIT});
$one->must(q{BEGIN; SAVEPOINT s; SELECT lease_detach('rolled back to', 'me'); ROLLBACK TO s; COMMIT});
is($one->must(q{SELECT lease_detach('detached', 'me'), lease_release('released', 'me')}), 't|t', 'detached, released');
is($two->must(q{SELECT lease_attach('moved', 'me')}), 't', 'a second session of the owner attaches it');
is($two->must(q{SELECT 1/lease_try('extended', 'me', '66 s')::int, lease_detach('extended', 'me')}),
	'1|f', 'a second session extends one and cannot detach it');
is($look->must(q{SELECT lease_renew('shortened by renew', 'me', '1 min'), lease_try('shortened by try', 'me', '1 min'),
		lease_renew_all('{shortened by renew_all}', 'me', '1 min')}),
	't|t|{"shortened by renew_all"}', 'others renew with a shorter ttl');
$look->must(q{CALL lease_acquire('shortened by acquire', 'me', '1 min')});
$look->must(q{SELECT lease_renew('made longer', 'me', '1 h')});
is($look->must(q{SELECT count(*) FROM dist_lock WHERE name = 'grant rolled back'}), '0', 'a grant rolled back');
is($look->must(qq{SELECT session_pid = $one->{pid} FROM leases WHERE name = 'kept'}), 't', 'the view leases shows the session');
is($look->must(qq{SELECT session_pid = $two->{pid} FROM leases WHERE name = 'moved'}), 't', 'and the later session');
my $keeper = keeper($look);
is($look->must(qq{SELECT backend_type, datname, usename = current_user FROM pg_stat_activity WHERE pid = $keeper}),
	'lease keeper|postgres|t', 'the keeper is shown by its type, database and role');
my $longer = column('made longer', 'renewed_at');
my $grants = $look->must('SELECT sum(grants) FROM dist_lock');
let_pass(130);
is(join(' ', map { held($look, $_) } sort keys %token), join(' ', map { $token{$_} } sort keys %token),
	'kept, under the same tokens, for several ttls');
for my $name ('extended', 'rolled back to', 'shortened by try', 'shortened by renew_all', 'shortened by acquire')
{
	isnt(held($look, $name), '', "$name: kept");
}
for my $name ('detached', 'released', 'not attached', 'attach rolled back', 'attach rolled back to')
{
	is(held($look, $name), '', "$name: not kept");
}
is(column('extended', 'ttl'), '00:01:06', 'renewed by the ttl that the other session gave');
is(column('shortened by renew', q{ttl, expiry - clock_timestamp() <= '1 min'}), '00:01:00|t',
	'the keeper uses the shorter ttl');
is(column('made longer', 'renewed_at'), $longer, 'after a longer ttl, the next renewal is later');
# A renewal is due with two thirds of the TTL left, and must not come close to the expiry.
is(column('kept', q{renewed_at - acquired_at > '66 s' AND min_margin BETWEEN '6 s' AND '48 s'}), 't',
	'renewed with a margin, which is shown');
is($look->must('SELECT sum(grants) FROM dist_lock'), $grants, 'there was no new grant');
is(keeper($look), $keeper, 'one keeper for all');
log_is_quiet($node, $log, 'life');

# Between two rounds the keeper has no snapshot, no transaction ID, and only the lock that marks it as the
# keeper.
{
	my ($seen, @bad) = (0);
	my $until = time + 10;
	while ($seen < 100 && time < $until)
	{
		my ($state, $xmin, $xid, $locks) = split /\|/, $look->must(qq{
			SELECT a.state, a.backend_xmin IS NULL, a.backend_xid IS NULL,
				(SELECT string_agg(DISTINCT locktype || coalesce(objsubid, 0), ' ') FROM pg_locks l WHERE l.pid = a.pid)
			FROM pg_stat_activity a WHERE a.pid = $keeper});
		next if $state ne 'idle' || $look->must("SELECT state_change < now() - interval '20 ms' FROM pg_stat_activity WHERE pid = $keeper") ne 't';
		$seen++;
		push @bad, "$xmin $xid $locks" if "$xmin $xid $locks" ne 't t advisory27653 virtualxid0';
	}
	cmp_ok($seen, '>', 10, 'the keeper was seen asleep');
	# Some samples fall into a round and show more.
	cmp_ok(scalar @bad, '<=', $seen / 4, 'between rounds it has no snapshot, no gate and no lock of a lease') or diag(join "\n", @bad);
}
ok(eventually($look, q{SELECT n_tup_hot_upd > 5 FROM pg_stat_user_tables WHERE relname = 'dist_lock'}, 5),
	'its updates are counted while it lives, so that autovacuum knows');
is($look->must(q{SELECT lease_release(name, 'me') FROM dist_lock WHERE owner IS NOT NULL AND expiry > clock_timestamp() AND name <> 'kept'}) =~ s/\n//gr,
	't' x 8, 'all but one released');

# Real time is the subject here. A renewal is due every half second, and an idle keeper sleeps for two.
attached($one, '1 h', map { "due $_" } 1 .. 20);
$look->must(q{UPDATE dist_lock SET ttl = '6 s', expiry = now() + '4 s' + n * interval '500 ms' FROM generate_series(1, 20) n WHERE name = 'due ' || n});
run_round($look);
ok(eventually($look, q{WITH due AS (SELECT renewed_at FROM dist_lock WHERE name LIKE 'due %' AND renewed_at > acquired_at)
		SELECT count(*) > 0 FROM due a, due b WHERE a.renewed_at - b.renewed_at BETWEEN '300 ms' AND '700 ms'}, 10),
	'the keeper wakes up by itself when a renewal is due');
$look->must(q{DELETE FROM dist_lock WHERE name LIKE 'due %'});

# Leases are released at full speed, and during renewals. The keeper does not change a lease after its
# release.
for my $how ([ 1000, 0 ], [ 100, 0.012 ])
{
	my ($rounds, $pause) = @$how;
	my $answer = $busy->send(qq{
		DO \$\$
		DECLARE
			place tid;
			touched int := 0;
			refused int := 0;
			timely int := 0;
			began timestamptz;
			attached bool;
			released bool;
		BEGIN
			WHILE timely < $rounds LOOP
				began := clock_timestamp();
				WHILE NOT lease_try('rounds', 'me', '30 ms') LOOP
					COMMIT;
				END LOOP;
				COMMIT;
				attached := lease_attach('rounds', 'me');
				COMMIT;
				PERFORM pg_sleep(random() * $pause);
				-- A round that came too late has a row that expired: the keeper unbinds that.
				released := lease_release('rounds', 'me');
				IF clock_timestamp() < began + interval '30 ms' THEN
					timely := timely + 1;
					refused := refused + (NOT (attached AND released))::int;
				END IF;
				COMMIT;
				SELECT ctid INTO place FROM dist_lock WHERE name = 'rounds';
				COMMIT;
				PERFORM pg_sleep($pause / 4);
				IF released AND EXISTS (SELECT FROM dist_lock WHERE name = 'rounds' AND (session_pid IS NOT NULL OR ctid <> place AND owner IS NOT NULL)) THEN
					touched := touched + 1;
				END IF;
				COMMIT;
			END LOOP;
			RAISE NOTICE '% touched, % refused', touched, refused;
		END \$\$})->answer;
	my ($touched, $refused) = "@{ $answer->{notices} }" =~ /(\d+) touched, (\d+) refused/ or diag($answer->{message});
	is($touched, 0, "$rounds rounds of attach and release: no released lease was renewed");
	is($refused, 0, "$rounds rounds: attach and release never fail before the expiry");
}

# One row is locked manually for longer than its ttl, and another one briefly.
my @names = map { "row $_" } 1 .. 20;
attached($one, '90 s', @names);
$busy->must(q{BEGIN; SELECT FROM dist_lock WHERE name = 'row 7' FOR UPDATE});
$two->must(q{BEGIN; SELECT FROM dist_lock WHERE name = 'row 8' FOR UPDATE});
my $last_expiry = $look->must(q{SELECT max(expiry) FROM dist_lock WHERE name LIKE 'row %'});
let_pass(30);
eventually($look, "SELECT expiry > '$last_expiry' FROM dist_lock WHERE name = 'row 20'") or die 'no renewal beside the locked rows';
$two->must('COMMIT');
let_pass(60);
eventually($look, "SELECT clock_timestamp() > '$last_expiry' AND lease_token('row 7', 'me') IS NULL") or die 'the locked row does not expire';
my @lost = grep { held($look, $_) eq '' } @names;
is("@lost", 'row 7', 'only the row that stayed locked was not renewed');
$busy->must('COMMIT');
run_round($look);
ok(eventually($look, q{SELECT session_pid IS NULL FROM dist_lock WHERE name = 'row 7'}, 5), 'the keeper detaches it');
is(held($look, 'row 7'), '', 'it is not renewed any more');
is(column('row 7', 'owner, last_end IS NULL'), 'me|t', 'it counts as expired');

# A fence does not block renewals. If the session of the lease has ended, the release waits for the fence.
attached($two, '1 h', 'orphan');
$busy->must('BEGIN; SELECT lease_fence(name, token) FROM dist_lock WHERE name IN (\'orphan\', \'row 1\')');
$two->end;
my $before = column('row 1', 'renewed_at');
let_pass(30);
ok(eventually($look, "SELECT renewed_at > '$before' FROM dist_lock WHERE name = 'row 1'", 5), 'an open fence does not block a renewal');
isnt(held($look, 'orphan'), '', 'the release waits for an open fence');
$look->must(q{SELECT lease_fence('orphan', lease_token('orphan', 'me'))});
pass('meanwhile another fence passes');
$busy->must('COMMIT');
run_round($look);
ok(eventually($look, q{SELECT lease_token('orphan', 'me') IS NULL}, 3), 'after the fence the lease is released');

# The renewal of one row fails.
$log = new_log($node);
$look->must(q{
	CREATE TABLE ran_as (who name, super text);
	GRANT ALL ON ran_as TO PUBLIC;
	CREATE ROLE table_owner;
	GRANT ALL ON SCHEMA public TO table_owner;
	CREATE FUNCTION note_user() RETURNS void VOLATILE LANGUAGE sql AS $$
		INSERT INTO public.ran_as VALUES (current_user, current_setting('is_superuser')) $$;
	CREATE FUNCTION fail(name text, acquired timestamptz, renewed timestamptz) RETURNS int IMMUTABLE LANGUAGE plpgsql AS $$
	BEGIN
		IF name = 'bad' AND renewed > acquired THEN
			RAISE 'bad renewal';
		END IF;
		IF name = 'row 1' THEN
			PERFORM public.note_user();
		END IF;
		RETURN 1;
	END $$});
$look->must('ALTER TABLE dist_lock OWNER TO table_owner');
$look->must('CREATE INDEX failing ON dist_lock (fail(name, acquired_at, renewed_at))');
attached($one, '90 s', 'bad');
$one->must(q{SELECT lease_renew(name, 'me', ttl) FROM dist_lock WHERE name LIKE 'row %'});    # now due in the same round as 'bad'
$look->must('DELETE FROM ran_as');    # only the keeper's calls count
let_pass(30);
sleep 1;    # The rate of the errors is the subject here.
my $errors = () = slurp_file($node->logfile, $log) =~ /ERROR:  bad renewal/g;
let_pass(100);
@lost = grep { held($look, $_) eq '' && $_ ne 'row 7' } @names, 'bad', 'kept';
is("@lost", 'bad', 'a renewal that fails does not affect the others');
cmp_ok($errors, '>', 0, 'it is in the log');
cmp_ok($errors, '<', 12, "but does not fill it ($errors errors)");
is($look->must(q{SELECT DISTINCT who FROM ran_as WHERE who <> (SELECT usename FROM pg_stat_activity WHERE pid = pg_backend_pid())}),
	'table_owner', 'functions of an index run as the owner of the table');
is($look->must(qq{SELECT count(*) FROM ran_as WHERE who <> 'table_owner'}), '0', 'and as no other role');
$look->must('DROP INDEX failing; DROP TABLE ran_as');
$look->must('DO $$ BEGIN EXECUTE format(\'ALTER TABLE dist_lock OWNER TO %I\', current_user); END $$');
ok(eventually($look, q{SELECT session_pid IS NULL FROM dist_lock WHERE name = 'bad'}, 5), 'after the cause was removed, the keeper detaches the lease');
log_is_quiet($node, $log, 'a failing row', qr/bad renewal/);

# The process ID and the start time identify the session.
$log = new_log($node);
$look->must(qq{
	INSERT INTO dist_lock(name, owner, expiry, token, ttl, session_pid, session_start)
	SELECT 'by hand ' || n, 'me', clock_timestamp() + interval '1 h', 1, '1 h', pid, start
	FROM (VALUES (1, $one->{pid}, (SELECT backend_start - interval '1 min' FROM pg_stat_activity WHERE pid = $one->{pid})),
		(2, 999999999, clock_timestamp()), (3, $one->{pid}, NULL), (4, -1, '-infinity'), (5, 0, 'infinity'),
		(6, $look->{pid}, (SELECT backend_start FROM pg_stat_activity WHERE pid = $look->{pid}))) AS v(n, pid, start)});
run_round($look);
ok(eventually($look, q{SELECT count(*) = 6 FROM dist_lock WHERE name ~ 'by hand' AND owner IS NULL AND last_end = 'released' AND session_pid IS NULL}, 5),
	'rows with a reused or invalid process ID are released')
  or diag($look->must(q{SELECT * FROM dist_lock WHERE name ~ 'by hand'}));
$look->must(qq{INSERT INTO dist_lock(name, owner, expiry, token, ttl, session_pid, session_start)
	SELECT n, 'me', CASE WHEN n = 'endless' THEN 'infinity' ELSE clock_timestamp() + interval '1 min' END, 1, CASE WHEN n <> 'no ttl' THEN interval '1 min' END, $one->{pid}, session_start
	FROM dist_lock, unnest(ARRAY['mine', 'endless', 'no ttl']) n WHERE name = 'kept'});
$look->must(q{SELECT lease_attach('kept', 'me')});
let_pass(60);
ok(eventually($look, q{SELECT count(*) FILTER (WHERE name = 'mine') = 1 AND count(*) FILTER (WHERE name = 'no ttl') = 0
		FROM dist_lock WHERE session_pid IS NOT NULL AND expiry > clock_timestamp() AND clock_timestamp() > (SELECT acquired_at + '1 min' FROM dist_lock WHERE name = 'kept')}, 5),
	'a manually inserted row of a living session is renewed, but not without a ttl');
is($look->must(q{SELECT expiry FROM dist_lock WHERE name = 'endless'}), 'infinity', 'an infinite expiry does not change');
log_is_quiet($node, $log, 'rows made by hand');

# A role that is renamed keeps its lease, and the row gets the new name.
$look->must('CREATE ROLE holder; GRANT holder TO CURRENT_USER');
$look->must('SET ROLE holder');
attached($look, '1 min', 'of a renamed role');
$look->must('RESET ROLE');
let_pass(20);
ok(eventually($look, q{SELECT renewed_at > acquired_at FROM dist_lock WHERE name = 'of a renamed role'}, 5), 'the lease of a role is renewed');
$look->must('ALTER ROLE holder RENAME TO renamed_holder');
let_pass(20);
ok(eventually($look, q{SELECT granted_to = 'renamed_holder' AND expiry > clock_timestamp() FROM dist_lock WHERE name = 'of a renamed role'}, 5), 'and still after the role was renamed');
$look->must(q{SELECT lease_release('of a renamed role', 'me'); DROP ROLE renamed_holder});

# The role was dropped. Its tenure may expire, and the keeper does not use CPU for it meanwhile.
$look->must('CREATE ROLE holder; GRANT holder TO CURRENT_USER');
$look->must('SET ROLE holder');
attached($look, '2 min', 'of a role');
$look->must('RESET ROLE; DROP ROLE holder');
$look->must(q{SELECT lease_release(name, 'me') FROM dist_lock WHERE name LIKE 'row %' AND owner IS NOT NULL AND expiry > clock_timestamp()});
$look->must(q{SELECT lease_renew('kept', 'me', '1 h')});
$look->must(q{DELETE FROM dist_lock WHERE name = 'mine'});
let_pass(50);
my $rounds = rounds_in($look, 0.8);
cmp_ok($rounds, '<', 6, "a tenure of a dropped role costs few rounds ($rounds in 0.8 s)");
let_pass(70);
ok(eventually($look, q{SELECT session_pid IS NULL FROM dist_lock WHERE name = 'of a role'}, 5), 'and ends at its expiry');

# A prepared transaction attaches a lease to a session that may have ended before the commit.
my $guest = Lease::Session->connect($node);
$guest->must(q{SELECT lease_try('prepared', 'me', '1 h'), lease_try('prepared, stays', 'me', '8 min')});
$guest->must(q{BEGIN; SELECT lease_attach('prepared', 'me'); PREPARE TRANSACTION 'p'});
$guest->end;
$one->must(q{BEGIN; SELECT lease_attach('prepared, stays', 'me'); PREPARE TRANSACTION 'q'});
$look->must(q{COMMIT PREPARED 'q'});
run_round($look);
isnt(held($look, 'prepared'), '', 'a prepared attach has no effect yet');
$look->must(q{COMMIT PREPARED 'p'});
ok(eventually($look, q{SELECT lease_token('prepared', 'me') IS NULL}, 10), 'a commit after the end of the session releases the lease');

# After the last lease is detached, the keeper exits.
is($one->must(q{SELECT bool_and(lease_detach(name, 'me')) FROM dist_lock WHERE owner IS NOT NULL AND expiry > clock_timestamp() AND session_pid = pg_backend_pid() AND name NOT IN ('endless')}),
	't', 'all are detached by their session') or diag($look->must('SELECT * FROM dist_lock'));
$look->must(q{SELECT lease_detach('kept', 'me'); SELECT lease_break('endless')});
$one->must(q{SELECT lease_try('open', 'me', '90 s')});
$one->must(q{BEGIN; SELECT lease_renew('open', 'me', '1 h'), lease_attach('open', 'me')});
$keeper = keeper($look);
run_round($look);
$clock->advance(2);
run_round($look);
my $asleep = $look->must('SELECT clock_timestamp()');
ok(eventually($look, "SELECT state = 'idle' AND state_change > '$asleep' FROM pg_stat_activity WHERE pid = $keeper", 6),
	'a keeper that cannot exit yet tries again after a pause');
is(keeper($look), $keeper, 'the keeper stays while a transaction attaches a lease');
$one->must(q{ROLLBACK});
run_round($look);
ok(gone($look, 0), 'the keeper exits in its next round');
log_is_quiet($node, $log, 'at the end');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
