# leasectl doctor says whether a failover could give a lease two holders, and its remedies work.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Test::More;

my $node = Lease::Node::with_both_forms('doctor', streaming => 1, fsync => 'on');

# Returns the exit status, followed by the findings of the check "replication".
sub findings
{
	my ($form) = @_;
	my ($status, $out) = Lease::Ctl::run($node, 'doctor', '-d', $form);
	return join "\n", $status, map { s/ +replication +/: /r } $out =~ /^(\w+ +replication .*)/mg;
}

sub apply
{
	my ($form, $remedy) = @_;
	return $node->safe_psql($form, $remedy =~ s/^set /ALTER DATABASE $form SET /r);
}

# Makes it look as if nobody had renewed the leases of "me" for 20 s.
sub neglect
{
	my ($form) = @_;
	return $node->safe_psql($form, q{UPDATE dist_lock SET renewed_at = renewed_at - interval '20 s', expiry = expiry - interval '20 s' WHERE owner = 'me'});
}

$node->safe_psql($_, q{SELECT lease_try('long', 'me', '10 min'), lease_try('longer', 'me', '1 h')}) for qw(extension hosted);
is(findings($_), "0\nok: no standby (clients of logical replication do not count)", "$_: without a standby, a long TTL is fine") for qw(extension hosted);

my $standby = Lease::Node::standby_of($node, 'standby');
my ($grant) = findings('hosted') =~ /^hint: .*needless recovery period.*: (GRANT pg_read_all_stats TO tenant)$/m;
ok($grant, 'hosted: a hint names the GRANT');
$node->safe_psql('hosted', $grant);

my $risk = 'after a failover to an asynchronous standby, two owners may hold';
my $dead = "may be dead, because it does not renew every 10 s; if it is alive, then $risk the lease";
for my $form (qw(extension hosted))
{
	neglect($form);
	my $exceeds = qr/because its TTL of 3600 s exceeds the recovery period of \S+/;
	my ($remedy) = findings($form) =~ /\A1\nwarning: the holder of "longer" $dead, $exceeds \(2 leases are affected\); shorten the TTL, or (.*)\z/;
	ok($remedy, "$form: a TTL above the period is a warning without renewals");
	$node->safe_psql($form, q{SELECT lease_renew('longer', 'me', '1 h')});
	like(findings($form), qr/\A1\nwarning: the holder of "long" \N*\z/, "$form: a renewed lease does not hide another");
	$node->safe_psql($form, q{SELECT lease_renew('long', 'me', '5 min')});
	like(findings($form), qr/\A0\nok: \N*\z/, "$form: renewed leases get no hint");
	apply($form, $remedy =~ s/3600/5/r);
	like(findings($form), qr/\A1\nwarning: $risk "longer", $exceeds \(2/, "$form: unless the period is too short for a renewal");

	$node->safe_psql($form, q{SELECT lease_try('day', 'other', '24 h'), lease_try('days', 'other', '24 h 1 s')});
	like(findings($form), qr/ "days", .*; shorten the TTL\z/, "$form: doctor advises no period above one day");
	$node->safe_psql($form, q{SELECT lease_release('days', 'other')});
	apply($form, findings($form) =~ / "day", .*; shorten the TTL, or (.*)\z/);
	like(findings($form), qr/\A0\nok: /, "$form: but one day can be set");
	$node->safe_psql($form, q{SELECT lease_release('day', 'other')});

	neglect($form);
	apply($form, $remedy);
	like(findings($form), qr/\A0\nok: after a failover, the server grants no lease for (?:1h|01:00:00)\z/, 'and its remedy works');

	$node->safe_psql($form, q{SELECT lease_release_all('me'), lease_try('usual', 'me', '30 s')});
	apply($form, $remedy =~ s/3600/0/r);
	($remedy) = findings($form) =~ /\A1\nwarning: $risk the same lease; (.*failover_grace.*)\z/;
	ok($remedy, "$form: so is a protection that is off");
	apply($form, $remedy);
	like(findings($form), qr/\A0\nok: [^\n]*\z/, 'and its remedy works');
}

for my $form (qw(extension hosted))
{
	$node->safe_psql($form, q{SELECT lease_try('long', 'me', '10 min')});
	neglect($form);
}
my $synchronous = Lease::Node::standby_of($node, 'synchronous', synchronous => 1);
like(findings($_), qr/\A0\nok: a synchronous standby .*\nhint: the holder of "long" $dead/, "$_: with a synchronous standby too, there is only a hint")
  for qw(extension hosted);
$node->safe_psql('postgres', 'ALTER SYSTEM RESET synchronous_standby_names; SELECT pg_reload_conf()');
$synchronous->stop;

$node->safe_psql('hosted', 'REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC');
like(findings('hosted'), qr/\A1\nwarning: this server is unprotected: it hides its timeline[^\n]*\z/, 'a hidden timeline is a warning');
$standby->stop;
$node->poll_query_until('postgres', 'SELECT count(*) = 0 FROM pg_stat_replication');
like(findings('hosted'), qr/\A0\nok: no standby .*\nhint: this server is unprotected/, 'and a hint without a standby');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
