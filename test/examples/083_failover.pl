# The psql scripts for scheduled jobs wait out the recovery period of a failover, and one of three machines runs the job.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $old = Lease::Node::with_both_forms('old', streaming => 1, max_connections => 80, 'lease.failover_grace' => '8 s');
$old->safe_psql('hosted', q{CALL lease_internal.configure('failover_grace', '8 s')});
$old->safe_psql($_, 'CREATE TABLE done (example text)') for qw(extension hosted);
my $new = Lease::Node::standby_of($old, 'new');
$old->stop('immediate');
$new->promote;

# Starts an example with a lease name of its own, and with a job that only records the example's name.
sub start
{
	my ($form, $example) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir();
	my $job = "INSERT INTO done VALUES ('$example');";
	my $script = examples($example) =~ s/^(?:CREATE (?:EXTENSION|TABLE)|SELECT cron).*//mgr;
	$script =~ s/'(?:nightly-report|report|maintenance|tick)'/'$example'/g;
	$script =~ s/'1 day'/'100 years'/;
	$script =~ s/(?:VACUUM|INSERT|CALL write_report).*/$job/;
	$script =~ s/PROCEDURE \K(nightly_report\(\))(.*)/pg_temp.$1$2CALL pg_temp.$1;/s;
	append_to_file("$dir/$_", $job) for qw(report.sql import_one.sql read.sql);
	append_to_file("$dir/script.sql", $script);
	return IPC::Run::start([ qw(psql -Xq -v ON_ERROR_STOP=1 -o /dev/null -f), "$dir/script.sql", $new->connstr($form) ], '>', '/dev/null');
}

my @both = ('first/once.sql', 'nightly/pg_cron.sql', map { "psql/$_.sql" } qw(exclusive nightly tick));
my %exclusive = (extension => [ @both, 'first/protected.sql' ], hosted => \@both);
my %shared = (extension => [ 'psql/import.sql', 'psql/reader.sql' ], hosted => ['psql/reader.sql']);
my @scripts;
for my $form (sort keys %exclusive)
{
	push @scripts, map { start($form, $_) } (@{ $exclusive{$form} }) x 3, @{ $shared{$form} };
}
ok($new->poll_query_until('postgres', q{SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'}, scalar @scripts), 'all scripts wait');
is(scalar(grep { !$_->finish } @scripts), 0, 'none fails');
for my $form (sort keys %exclusive)
{
	is($new->safe_psql($form, "SELECT count(*) FROM done WHERE example = '$_'"), 1, "$form: $_ runs once") for @{ $exclusive{$form} }, @{ $shared{$form} };
}

Lease::Node::unhurt($new);
$new->stop;
done_testing();
