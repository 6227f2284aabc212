# A trial patch of the hosted script replaces a routine, and no earlier script undoes that.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Hosted;
use Lease::Node;
use Lease::Releases qw(need_sources releases_from);
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $top = $Lease::Hosted::top;
my @releases = releases_from('1.1');
need_sources(@releases);

# Returns the script with this version, and with a lease_set_note that appends the version to each note.
sub trial_patch
{
	my ($version) = @_;
	my $copy = PostgreSQL::Test::Utils::tempdir();
	system_or_bail('cp', '-R', "$top/sql/.", $copy);
	unlink "$copy/hosted/version.txt", "$copy/hosted/note.sql";
	append_to_file("$copy/hosted/version.txt", "$version\n");
	append_to_file("$copy/hosted/note.sql", slurp_file("$top/sql/hosted/note.sql") =~ s/checked_length\(note\K/ || ' $version'/r);
	system_or_bail("$copy/hosted/generate");
	return slurp_file("$copy/lease-hosted-plain.sql");
}

local $ENV{HOSTED} = 1;
my $node = Lease::Node::make('patch', fsync => 'on');
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');
my ($owner, $app) = map { Lease::Session->connect($node, user => $_) } qw(tenant app);
$owner->must(q{CALL lease_internal.admit('app'); CALL lease_internal.lock_down()});
my $token = $app->must(q{SELECT lease_try_once('long', 'a', '1 h', 'key')});
my $set_note = q{SELECT lease_set_note('long', 'a', 'note')};
$app->must($set_note);

# As strings, these two versions would have the opposite order.
my ($minor) = slurp_file("$top/sql/hosted/version.txt") =~ /(\d+\.\d+)/;
my ($earlier, $latest) = ("$minor.99", "$minor.100");
my %patches = map { $_ => trial_patch($_) } $earlier, $latest;
for my $version ($earlier, $latest)
{
	$owner->must($patches{$version});
	is($app->must('SELECT lease_internal.script_version()'), $version, "patch $version records its version");
	$app->must($set_note);
	is($app->must('SELECT note FROM leases'), "note $version", "patch $version replaces the routine, also in an open session");
	is($app->must(q{SELECT lease_token('long', 'a')}), $token, "patch $version keeps the lease");
}

$owner->must("BEGIN; $patches{$latest}");
is($owner->must(q{SELECT relname, mode FROM pg_locks JOIN pg_class AS c ON c.oid = relation
	WHERE pid = pg_backend_pid() AND relnamespace IN ('public'::regnamespace, 'lease_internal'::regnamespace) AND mode <> 'AccessShareLock'}),
	'', 'a second run of the patch locks no table or view against jobs');
$owner->must('COMMIT');

my $refusal = qr/the database has lease \Q$latest\E, which is newer than this script/;
like($owner->send($patches{$earlier})->answer->{message}, $refusal, 'the earlier patch refuses the database');
for my $script ('lease-hosted', map { "../build/$_/sql/lease-hosted" } @releases)
{
	like(Lease::Hosted::script($node, 'postgres', $script, '-U', 'tenant'), qr/$refusal.*status 3$/s, "$script refuses the database");
}

my ($status, $report) = Lease::Ctl::run($node, 'doctor', '-U', 'app');
is($status, 0, 'doctor accepts the patched database') or diag($report);
like($report, qr/^ok +extension .*\Q$latest\E/m, 'doctor shows the patch');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
