# Each of the keeper's transactions has its own start time.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Keeper;
use Test::More;

my $node = Lease::Node::make('time');
my $look = Lease::Session->connect($node);
$look->must(q{
	CREATE TABLE audit (pid int DEFAULT pg_backend_pid(), began timestamptz DEFAULT now(), last_renewal timestamptz);
	CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql
	AS 'BEGIN INSERT INTO public.audit (last_renewal) VALUES (OLD.renewed_at); RETURN NULL; END';
	CREATE TRIGGER audit AFTER UPDATE ON dist_lock FOR EACH ROW EXECUTE FUNCTION audit()});
attached($look, '3 s', 'job');

my $renewals = 'audit WHERE pid = ' . keeper($look);
ok(eventually($look, "SELECT count(*) >= 2 FROM $renewals"), 'the keeper renews the lease twice');
is($look->must("SELECT bool_and(began > last_renewal) FROM $renewals"), 't', 'now() is later than the previous renewal');
ok(eventually($look, "SELECT xact_start > (SELECT min(began) FROM $renewals) FROM $Lease::Keeper::keepers"), 'xact_start advances');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
