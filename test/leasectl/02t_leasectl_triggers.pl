# doctor reports the triggers and privileges through which a role can run code as another, and its remedies work.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('triggers', fsync => 'on');
my $upgrade_query = slurp_file("$FindBin::Bin/../../examples/setup/untrusted-triggers.sql");

sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

# Returns the exit status, and the hints and warnings about privileges.
sub doctor
{
	my ($status, $out) = Lease::Ctl::run($node, qw(doctor -U guest));
	return { status => $status, map { $_ => join "\n", $out =~ /^$_ +rights +(.*)/mg } qw(hint warning) };
}

my $quiet = { status => 0, hint => '', warning => '' };
sql(q{
	CREATE ROLE guest LOGIN;
	CREATE ROLE "the app";
	CREATE FUNCTION nothing() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END'});

my @grants = ('TRIGGER, REFERENCES ON ALL TABLES IN SCHEMA public TO "the app" WITH GRANT OPTION', 'REFERENCES (name) ON dist_lock TO "the app"', 'TRIGGER ON leases TO PUBLIC');
push @grants, 'TRIGGER ON ALL TABLES IN SCHEMA lease_internal TO "the app"' if $ENV{HOSTED};
for my $grant (@grants)
{
	sql("GRANT $grant");
	my $found = doctor();
	like($found->{hint}, qr/lets (?:"the app"|PUBLIC) run code as other roles; first drop .* and then: REVOKE /, "a hint for GRANT $grant");
	is($found->{status}, 0, 'it does not change the exit status');
	sql($found->{hint} =~ /(REVOKE .*)/);
	is(sql(q{SELECT relname FROM pg_class WHERE has_table_privilege('the app', oid, 'TRIGGER') OR has_any_column_privilege('the app', oid, 'REFERENCES')}),
		'', 'the suggested REVOKE covers every table and view');
}

sql(q{CREATE TRIGGER audit AFTER INSERT OR UPDATE ON dist_lock EXECUTE FUNCTION nothing(); SELECT lease_try('held', 'me', '1 h')});
is_deeply(doctor(), $quiet, "an administrator's trigger is fine");
is(sql($upgrade_query), '', 'the query of the upgrade notes agrees');

sql('GRANT TRIGGER ON dist_lock TO "the app"');
if ($ENV{HOSTED})
{
	is(doctor()->{status}, 0, 'the grant makes no call of the hosted script fail');
}
else
{
	my $found = doctor();
	like($found->{warning}, qr/^trigger audit on public.dist_lock can make lease calls fail, because "the app" may have created it; first drop /, 'a warning for the trigger with the grant');
	is($found->{status}, 1, 'it changes the exit status');
	is(sql($upgrade_query), 'dist_lock|audit|"the app"', 'the query of the upgrade notes finds it');
	like((Lease::Ctl::run($node, split))[2], qr/cannot run trigger "audit".*revoke TRIGGER/s, "leasectl $_ names the trigger and the remedy")
	  for 'run job true', 'break held';

	sql('ALTER TABLE dist_lock ENABLE ALWAYS TRIGGER audit');
	is(doctor()->{warning}, '', 'approving the trigger clears the warning');
	sql($_) for 'ALTER TABLE dist_lock ENABLE TRIGGER audit', $found->{warning} =~ /(REVOKE .*)/;
	is_deeply(doctor(), $quiet, 'so does the suggested REVOKE');
}

sql('REVOKE TRIGGER ON dist_lock FROM "the app"; DROP TRIGGER audit ON dist_lock; ALTER FUNCTION nothing OWNER TO "the app"');
for my $table (qw(dist_lock dist_lock_note dist_lock_run dist_lock_new_run))
{
	sql(qq{CREATE TRIGGER "left behind" AFTER INSERT ON $table EXECUTE FUNCTION nothing()});
	my $warning = doctor()->{warning};
	like($warning, qr/^trigger "left behind" on public.$table calls a function of role "the app"/, "a warning for another role's function on $table");
	sql($warning =~ /(DROP .*)/);
}
is_deeply(doctor(), $quiet, 'the suggested DROP clears it');

$node->stop;
done_testing();
