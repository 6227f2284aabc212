# Readers and writers, as doc/semaphores.md shows them. There is no reader beside a writer. With 50 slots, readers that
# never pause do not keep a writer waiting.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Examples;
use Lease::Hosted;
use Lease::Queue;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('readers', max_connections => 60);
my $look = Lease::Session->connect($node);

# The work takes a lock that tells whether a reader and a writer, or two writers, are at work together.
my $lock = 'SELECT 1 / pg_try_advisory_lock%s(1)::int, pg_sleep(0.02), pg_advisory_unlock%1$s(1)';

# The scripts of the page, in separate psql processes.
{
	my $dir = $node->basedir . '/here';
	mkdir $dir or die $!;
	my ($reader, $writer) = examples('psql/reader.sql', 'psql/writer.sql');
	my %file = (
		'reader.sql' => $reader, 'read.sql' => sprintf("$lock \\g /dev/null\nINSERT INTO done VALUES ('read');\n", '_shared'),
		'writer.sql' => $writer, 'write.sql' => sprintf("$lock \\g /dev/null\nINSERT INTO done VALUES ('written');\n", ''));
	append_to_file("$dir/$_", $file{$_}) for keys %file;
	$look->must('CREATE TABLE done (what text)');

	local @ENV{qw(PGHOST PGPORT PGDATABASE)} = ($node->host, $node->port, 'postgres');
	my @running;
	for my $i (1 .. 24)
	{
		my ($command) = $file{ $i % 3 ? 'reader.sql' : 'writer.sql' } =~ /run as: (psql.*)/;
		my $run = { err => '' };
		$run->{run} = IPC::Run::start([ 'bash', '-c', "cd '$dir' && $command" ], '<', \undef, '>', \$run->{out}, '2>', \$run->{err});
		push @running, $run;
	}
	$_->{run}->finish for @running;
	is(join('', map { $_->{err} } @running), '', 'scripts: no error, and no reader beside a writer');
	my $refused = grep { $_->{out} =~ /a writer needs the files/ } @running;
	is($look->must(q{SELECT count(*) FILTER (WHERE what = 'read'), count(*) FILTER (WHERE what = 'written') FROM done}), (16 - $refused) . '|8',
		'each writer did its work, and so did each reader that got a slot');
	note("$refused of 16 readers got none");
	is($look->must(q{SELECT count(*) FROM leases WHERE state <> 'free'}), 0, 'all leases are released');

	$look->must('CREATE DATABASE hosted TEMPLATE template0');
	Lease::Hosted::install($node, 'hosted');
	$node->safe_psql('hosted', 'CREATE TABLE done (what text)');
	command_ok([ qw(psql -X -d hosted -f), "$dir/$_.sql" ], "the $_ works with the hosted script") for qw(reader writer);
	is($node->safe_psql('hosted', 'SELECT what FROM done ORDER BY what'), "read\nwritten", 'and both do their work');

	for my $script (qw(reader writer))
	{
		append_to_file("$dir/" . ($script eq 'reader' ? 'read.sql' : 'write.sql'), "SELECT 1 / 0;\n");
		my (undef, $err) = run_command([ qw(psql -X -f), "$dir/$script.sql" ]);
		like($err, qr/division by zero/, "the $script fails");
		ok(eventually($look, q{SELECT bool_and(state = 'free') FROM leases}), "the failed $script blocks nobody");
	}
}

# Twenty readers begin again at once, also after a refusal.
my $names = q{ARRAY(SELECT 'files-' || i FROM generate_series(1, 50) AS i)};
my $readers = Lease::Node::pgbench_start($node, '-c 20 -j 2 -M prepared', qq{
SELECT slot, (slot IS NOT NULL)::int AS has_slot FROM (
	SELECT CASE WHEN NOT EXISTS (SELECT FROM leases WHERE name = 'files-writer' AND state = 'held')
		THEN lease_try_any($names, 'reader ' || :client_id, '1 min') END AS slot OFFSET 0) AS s \\gset
\\if :has_slot
} . sprintf($lock, '_shared') . qq{;
SELECT 1 / lease_release(:slot, 'reader ' || :client_id)::int;
\\endif
});
my $slots = $look->must("SELECT $names");
my $reads = q{SELECT sum(grants) FROM dist_lock WHERE name ~ '^files-[0-9]'};
my $writer = Lease::Session->connect($node);
my @waits;
for (1 .. $Lease::Queue::long ? 1000 : 40)
{
	my $before = $look->must($reads);
	eventually($look, "SELECT ($reads) > $before + 20") or die 'the readers do not work';
	$writer->must(q{CALL lease_acquire('files-writer', 'writer', '1 min')});
	$writer->must(qq{CALL lease_acquire_all('$slots', 'writer', '1 min', '50 s')}) or die 'the readers do not end';
	push @waits, $writer->answer->{seconds};
	$writer->must(sprintf $lock, '');
	$writer->must(q{SELECT lease_release_all('writer')});
}
Lease::Node::pgbench_stop($readers, '50 slots and 20 readers: no reader beside a writer');
cmp_ok(Lease::Node::median(@waits), '<', 1, 'a writer waits only for the readers that have begun');
note(sprintf 'it waits for %.0f ms (median), and a reader works for 20 ms', 1000 * Lease::Node::median(@waits));

Lease::Node::unhurt($node);
$node->stop;
done_testing();
