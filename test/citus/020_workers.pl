# Citus creates the extension on each node. Only the coordinator grants leases, from a table that Citus does not manage.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Citus;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my ($coordinator, @workers) = Lease::Citus::cluster();
my $look = Lease::Session->connect($coordinator);
my $try = q{SELECT lease_try('job', 'me', '1 h')};
my $refusal = '55000 cannot use leases on a Citus worker';
sub error_of { my ($session, $sql) = @_; return join ' ', @{ $session->send($sql)->answer }{qw(state message)} }

$look->must($_)
  for q{CREATE EXTENSION lease VERSION '1.0'}, 'CREATE ROLE regress_lease_app', 'GRANT SELECT, INSERT ON dist_lock TO regress_lease_app',
  'REVOKE ALL ON PROCEDURE lease_acquire FROM PUBLIC', 'ALTER EXTENSION lease UPDATE',
  'CREATE TABLE jobs AS SELECT generate_series(1, 20) AS id', q{SELECT create_distributed_table('jobs', 'id')};
is($look->query($try), 't', 'the coordinator grants a lease after an update of the extension');
is(error_of(Lease::Session->connect($_), $try), $refusal, $_->name . ' refuses a try') for @workers;
my @batches = (q{SELECT lease_try_each('{a,b}', '{me,me}', '{1 h,1 h}')}, q{SELECT lease_release_each('{a,b}', '{me,me}', '{NULL,NULL}')});
like(join('', map { $look->query($_) } @batches), qr/^\{\d{16},\d{16}\}\{1,1\}$/, 'the coordinator answers batches');
is(error_of(Lease::Session->connect($workers[0]), $_), $refusal, "a worker refuses $_") for @batches;
is(error_of($look, q{SELECT lease_try(id::text, 'me', '1 h') FROM jobs}), $refusal, 'a try that Citus sends to the workers is refused');
like(join('', run_command([ 'leasectl', 'doctor', '-d', $workers[0]->connstr('postgres') ])), qr/Citus worker/, 'leasectl doctor reports a worker');

push @workers, Lease::Citus::node('late');
my $early = Lease::Session->connect($workers[-1]);
$early->must($_) for 'CREATE EXTENSION lease', $try;
Lease::Citus::add_worker($coordinator, $workers[-1]);
is(error_of($early, $try), $refusal, 'an open session notices that its server has become a worker');

$look->must($_) for 'CREATE TABLE lease_home ()', 'INSERT INTO lease_home DEFAULT VALUES', q{SELECT citus_add_local_table_to_metadata('lease_home')};
is($early->query(q{SELECT lease_try('job', 'you', '1 h'), lease_try('other', 'you', '1 h') FROM lease_home}),
	'f|t', 'a worker reaches the leases through a table on the coordinator');

for my $spread (q{create_distributed_table('dist_lock', 'name')}, q{create_reference_table('dist_lock')})
{
	$look->must("SELECT $spread");
	is($look->query($try), '55000', "a try is refused after $spread");
	$look->must($_) for 'DROP EXTENSION lease', 'CREATE EXTENSION lease';
	is($look->query($try), 't', "a new extension repairs $spread");
}

Lease::Node::unhurt($_) for $coordinator, @workers;
$_->stop for $coordinator, @workers;
done_testing();
