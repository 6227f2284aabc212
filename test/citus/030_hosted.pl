# The owner of a database installs the hosted script on the coordinator of Citus, and nothing reaches the workers.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Citus;
use Lease::Hosted;
use Lease::Node;
use Lease::Session;
use Test::More;

my ($coordinator, @workers) = Lease::Citus::cluster();
$coordinator->safe_psql('postgres', $_) for 'CREATE ROLE tenant LOGIN', 'CREATE ROLE app LOGIN', 'ALTER DATABASE postgres OWNER TO tenant';
is(Lease::Hosted::script($coordinator, 'postgres', 'lease-hosted', '-U', 'tenant'), '', "the owner $_ on the coordinator") for qw(installs upgrades);
like(Lease::Hosted::script($workers[0], 'postgres', 'lease-hosted', '-U', 'tenant'), qr/Citus worker.*status 3$/s, 'a worker refuses the script');

my ($owner, $app) = map { Lease::Session->connect($coordinator, user => $_) } qw(tenant app);
is($owner->query("CALL lease_internal.$_; SHOW citus.enable_ddl_propagation"), 'on', "$_ works, and leaves the propagation of DDL on")
  for q{admit('app')}, 'lock_down()', q{configure('max_ttl', '1 h')};
is($app->query(q{SELECT lease_try('job', 'me', '1 h')}), 't', 'the coordinator grants a lease');
$owner->must($_) for 'CREATE TABLE jobs AS SELECT generate_series(1, 20) AS id', q{SELECT create_distributed_table('jobs', 'id')};
is($owner->query(q{SELECT lease_try(id::text, 'me', '1 h') FROM jobs}), '42883', 'a try that Citus sends to the workers fails');
is($_->safe_psql('postgres', q{SELECT to_regnamespace('lease_internal')}), '', $_->name . ' has no object of the script') for @workers;
is(Lease::Hosted::script($coordinator, 'postgres', 'remove-hosted', '-U', 'tenant'), '', 'the owner removes the script');

$_->stop for $coordinator, @workers;
done_testing();
