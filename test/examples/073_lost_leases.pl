# A psql script that has lost its lease fails. The traps of doc/attach.md lose a lease, and their remedies keep it.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Examples;
use Lease::Node;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('lost_leases');
local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
$node->safe_psql('postgres', 'CREATE TABLE events (n int PRIMARY KEY)');

# Returns the example with the given job in place of its own, and with 3 s in place of a TTL of 30 s.
sub with_job
{
	my ($example, $job) = @_;
	my $file = PostgreSQL::Test::Utils::tempdir() . '/job.sql';
	append_to_file($file, $job);
	my $script = examples($example) =~ s/'30 s'/'3 s'/r;
	$script =~ s/\\ir \w+\.sql|(?:VACUUM|INSERT) .*|REINDEX [^"]*/\\i $file/ or BAIL_OUT("$example has no job");
	return $script;
}

# Passes the script to the command, and expects this exit status and standard error.
sub exits_with
{
	my ($command, $script, $status, $error) = @_;
	IPC::Run::run($command, '<', \$script, '>', \my $out, '2>', \my $err);
	is($? >> 8, $status, "the exit status is $status");
	like($err, $error, 'the messages are as expected');
	return;
}

my @psql = qw(psql -X -v ON_ERROR_STOP=1);
my $lost = qr/ERROR: +\w+ lease was lost/;
my $silent = qr/\A\z/;

my $reconnect = <<'SQL';
\connect
SET statement_timeout = '1 min';
DO $$ BEGIN WHILE EXISTS (SELECT FROM leases WHERE state = 'held') LOOP PERFORM pg_sleep(0.01); END LOOP; END $$;
SQL
for my $example ('first/protected.sql', map { "psql/$_.sql" } qw(maintenance import reader writer))
{
	subtest "$example fails after \\connect" => sub { exits_with(\@psql, with_job($example, $reconnect), 3, $lost) };
}
subtest 'psql/maintenance.sh fails after \connect' => sub {
	exits_with(['sh'], with_job('psql/maintenance.sh', $reconnect), 1, qr/WARNING: .*"maintenance".*division by zero/s);
};
subtest 'leasectl run keeps the lease after \connect' => sub {
	exits_with([ qw(leasectl run maintenance --), @psql ], "\\connect\nVACUUM events;", 0, $silent);
};

my $break_one = q{SELECT lease_break(min(name)) FROM leases WHERE state = 'held';};
for my $example (map { "psql/$_.sql" } qw(exclusive tick writer))
{
	subtest "$example fails after a break" => sub { exits_with(\@psql, with_job($example, $break_one), 3, $lost) };
}

my $reindex = q{SELECT format('REINDEX TABLE %I', tablename) FROM pg_tables WHERE schemaname = 'public'};
my $outlast_ttl = q{SELECT pg_sleep_until(max(expiry)) FROM leases WHERE state = 'held';};
my $in_one_transaction = with_job('first/protected.sql', "BEGIN; $reindex \\gexec\n$outlast_ttl COMMIT;");

subtest 'reindexing all tables in one long transaction loses all leases' => sub {
	my $other = Lease::Session->connect($node);
	is($other->must(q{SELECT lease_attach('other', 'a') WHERE lease_try('other', 'a', '3 s')}), 't', 'another job holds a lease');
	exits_with(\@psql, $in_one_transaction, 3, $lost);
	is($other->must(q{SELECT lease_renew('other', 'a', '3 s')}), 'f', 'the other job has lost its lease');
	$other->quit;
};
subtest 'a commit after each table keeps the lease' => sub {
	exits_with(\@psql, with_job('first/protected.sql', "$reindex \\gexec\n$outlast_ttl"), 0, $silent);
};
subtest 'skipping the tables of the extension keeps the lease' => sub {
	my $job = "BEGIN; $reindex AND tablename !~ '^dist_lock' \\gexec\n$outlast_ttl COMMIT;";
	exits_with(\@psql, with_job('first/protected.sql', $job), 0, $silent);
};
subtest 'a separate schema keeps the lease' => sub {
	$node->safe_psql('postgres', 'DROP EXTENSION lease CASCADE; CREATE SCHEMA lease; CREATE EXTENSION lease SCHEMA lease');
	exits_with(\@psql, "SET search_path = public, lease;\n$in_one_transaction", 0, $silent);
};

$node->stop;
done_testing();
