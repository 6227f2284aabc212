# README's first 60 lines are enough for a new user. Its SQL runs from top to bottom in one database, and the
# apt-get of doc/install.md leaves an installed server alone. test/pgxs/first_commands.sh and test/package/readme run the
# other commands.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Examples;
use Lease::Queue;
use Lease::Server;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $readme = text_of('README.md');
my ($first_screen) = $readme =~ /\A((?:.*\n){60})/;
for my $file (qw(calls.sql demo.sh))
{
	ok(index($first_screen, examples("first/$file") =~ s/\n\z//r) >= 0, "the first 60 lines have $file");
}

my $node = Lease::Server->new('readme');
$node->init;
$node->start;
my $look = Lease::Session->connect($node);

# Returns the exit status of psql, and all that it prints.
sub psql
{
	my ($script) = @_;
	my ($status, $out, $err) = $node->psql('postgres', $script);
	return "$status: $out$err";
}

my $script = examples('first/protected.sql');
like(psql(join '', ($readme =~ /^```sql\n(.*?)^```$/msg), $script), qr/\A0: t\nf\nt\nreport\|held\|00:00:[\d.]+\nt\z/,
	'the examples run one after the other, with the results that their comments name');
my $is_released = q{SELECT state = 'free' AND last_end = 'released' FROM leases WHERE name = 'maintenance'};
ok(eventually($look, $is_released), 'the script releases the lease');

my $failing = $script =~ s/VACUUM.*/SELECT state, session_pid = pg_backend_pid() FROM leases WHERE name = 'maintenance'; SELECT 1 \/ 0;/r;
like(psql($failing), qr/\A3: held\|t.*division by zero/s, 'the work runs under an attached lease');
ok(eventually($look, $is_released), 'an error releases the lease');
$look->must(q{SELECT 1 / lease_try('maintenance', 'other', '1 h')::int});
is(psql($failing), '0: another machine has the lease', 'a second machine leaves the work out, and says so');
$node->stop;

# Returns what apt would do to this machine's server, if the machine had no headers yet.
sub changes_to_server
{
	my ($lines) = @_;
	my $status = PostgreSQL::Test::Utils::tempdir() . '/status';
	append_to_file($status, join '', grep { !/\APackage: (libpq|postgresql-server)\S*-dev/ } split /(?<=\n\n)/, slurp_file('/var/lib/dpkg/status'));
	my ($out, $err) = run_command([ 'sh', '-c', qq{sudo() { "\$@" -s -o Dir::State::status=$status -o Dir::Cache::pkgcache=; }\n$lines} ]);
	return $out =~ /^Inst postgresql-server-dev-15 /m ? join ' ', $out =~ /^((?:Inst|Remv) postgresql-15) /mg : $err;
}

SKIP:
{
	my ($installed, $candidate) = (run_command([ 'sh', '-c', 'apt-cache policy postgresql-15' ]))[0] =~ /Installed: (\d\S+)\s+Candidate: (\S+)/;
	skip 'apt has no update for a PostgreSQL 15 of this machine', 2 if !$installed || $installed eq $candidate;
	my ($install) = examples('first/install.sh') =~ /\A(.*apt-get[^\n]*)/s;
	my ($option) = text_of('test/harness/deps') =~ /apt-get (-o \S+)/ or BAIL_OUT('make demo gives apt-get no option');
	like(changes_to_server($install), qr/\A\z|^E: Version .* was not found/m, 'apt-get installs the headers without an update of the server, or nothing');
	is(changes_to_server($install =~ s/="\$\(.*?\)"//gr . " $option"), '', 'make demo installs newer headers without an update of the server, too');
}
done_testing();
