# Every example that runs a job through psql fails on an SQL error, whatever the user's .psqlrc says.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use File::Basename;
use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('failing_jobs');
my $dir = $node->basedir;
sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

append_to_file("$dir/psqlrc", "\\set ON_ERROR_ROLLBACK on\n\\set ON_ERROR_STOP off\n\\echo psqlrc was read\n");
append_to_file("$dir/$_.sql", "SELECT 1 / 0;\n") for qw(report import_one read write);

sub job_fails
{
	my ($name, $commands, $error) = @_;
	my (undef, $out, $err) = Lease::Ctl::run($node, 'run', $name, qw(--once-per 1h -- bash -c), "cd '$dir' || exit\n$commands", { PSQLRC => "$dir/psqlrc" });
	like($err, qr/ERROR: .*\Q$error\E/, "$name reports the error");
	unlike($out, qr/psqlrc was read/, "$name ignores .psqlrc");
	is(sql("SELECT state FROM lease_runs WHERE name = '$name'"), 'failed', "$name is recorded as failed");
	return;
}

# Runs an SQL script with the command that its first line gives.
sub script_fails
{
	my ($name, $script, $error) = @_;
	append_to_file("$dir/" . basename($name), $script);
	my ($command) = $script =~ /\A.*run as: (.*)/ or BAIL_OUT("$name does not say how to run it");
	return job_fails($name, $command, $error);
}

my %errors = (
	'batch/send-invoices' => 'is not the current token',
	'fencing/all-leases.sh' => '"report" does not exist',
	'nightly/report.sh' => 'write_report() does not exist',
	'psql/maintenance.sh' => '"events" does not exist',
	'psql/maintenance.sql' => '"events" does not exist',
	'psql/tick.sql' => '"ticks" does not exist',
	map { ("psql/$_.sql" => 'division by zero') } qw(exclusive import nightly reader writer));
script_fails('first/protected.sql', examples('first/protected.sql') =~ s/VACUUM \(ANALYZE\)/VACUUM missing/r, '"missing" does not exist');
script_fails($_, examples($_), $errors{$_}) for grep { /\.sql$/ } sort keys %errors;
job_fails($_, examples($_), $errors{$_}) for grep { !/\.sql$/ } sort keys %errors;

sql(q{CREATE TABLE events (); CREATE TABLE report (day date CHECK (day < '2001-01-01')); INSERT INTO report VALUES ('2000-01-01')});
script_fails('first/once.sql', examples('first/once.sql'), 'violates check constraint');
job_fails('migration/migrate', examples('migration/migrate'), 'column "at" does not exist');
job_fails('leader/note.sh', "export PGDATABASE=template1\n" . examples('leader/note.sh'), 'function lease_set_note');
job_fails('a job with a stale token', qq{LEASE_TOKENS='{"tick": 1}'\n} . examples('fencing/all-leases.sh'), 'is not the current token');
is(sql('SELECT count(*) FROM report'), 1, 'no write commits after a failed fence');

$node->stop;
done_testing();
