# The psql scripts with runs do their work once in a period, and again after a failure.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('once');
my $dir = $node->basedir;
sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

# With a fixed time, the test may run over midnight.
my ($first, $nightly) = map { s{'Europe/Berlin'}{$&, at => '2027-01-01 12:00Z'}r } examples('first/once.sql', 'psql/nightly.sql');
like(sql($first), qr/^1\|[\w-]+\|succeeded$/m, 'once.sql records a success');
sql($first);
is(sql('SELECT count(*) FROM report'), 1, 'once.sql does nothing when it runs again');

sql('CREATE TABLE done (owner text)');
append_to_file("$dir/nightly.sql", $nightly);
append_to_file("$dir/report.sql", "INSERT INTO done VALUES (:'owner');\nSELECT 1 / (:'owner' <> 'faulty')::int;\n");
sub status_of { my ($owner) = @_; return scalar $node->psql('postgres', "\\set owner $owner\n\\i $dir/nightly.sql") }
is(status_of('faulty'), 3, 'nightly.sql fails with its report');
sql('UPDATE dist_lock SET expiry = now()');
is(status_of($_), 0, "nightly.sql succeeds on the $_ machine") for qw(second third);
is(sql('TABLE done'), 'second', 'after a failure and the expiry, exactly one machine commits the report');

$node->stop;
done_testing();
