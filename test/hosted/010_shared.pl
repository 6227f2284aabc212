# The regression and isolation tests of the extension give the same output with the hosted script. The script is wrapped
# as an extension here, as for pg_tle. A test leaves out parts that look inside, or whose difference doc/hosted.md names:
#   "-- extension only" or "# extension only" at the end of a line    this line
#   "-- Extension only: reason"                                        all lines up to the next empty one
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use File::Basename;
use File::Path qw(make_path);
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

# Tests that are left out as a whole. Each other test, also a new one, runs against both.
my %extension_only = map { $_ => 1 } (
	qw(sql/acl sql/layout sql/hostile sql/security sql/owners),    # the objects of the extension
	qw(sql/administered sql/altered sql/errors sql/remade specs/ddl specs/key_lock),    # its checks of an altered table
	qw(sql/attach sql/fence_roles sql/triggers specs/triggers),    # attach leases throughout
	qw(sql/max_ttl sql/recovery specs/role_dropped specs/role_renamed),    # its settings, and its cache of roles
	qw(specs/loser),    # the hosted functions keep their lock on the table
	qw(specs/fence_snapshot specs/isolation_levels specs/old_snapshot specs/old_version),    # see 030_transactions.pl
	qw(specs/queue_fence specs/queue_levels specs/queue_open));    # isolationtester cannot see that a call polls

my $top = "$FindBin::Bin/../..";
my $dir = PostgreSQL::Test::Utils::tempdir();

sub write_test
{
	my ($file, @lines) = @_;
	make_path(dirname("$dir/$file"));
	return append_to_file("$dir/$file", join('', @lines) =~ s/EXTENSION lease\b/EXTENSION lease_hosted/gr);
}

# The expected output repeats each line of the test that is not empty, followed by its result.
sub adapt_regress
{
	my ($name) = @_;
	my @expected = grep { !/^CONTEXT:/ } split /^/, slurp_file("$top/expected/$name.out");
	my @input = my @output = ("\\set SHOW_CONTEXT never\n");
	my ($in_paragraph, $skips);
	for my $line (split /^/, slurp_file("$top/test/sql/$name.sql"))
	{
		$in_paragraph = $line ne "\n" && ($in_paragraph || $line =~ /^-- Extension only: /);
		my ($echo) = $line eq "\n" ? () : grep { $expected[$_] eq $line } 0 .. $#expected;
		if (defined $echo)
		{
			my @result = splice @expected, 0, $echo + 1;
			push @output, @result[ 0 .. $echo - 1 ] if !$skips;
			$skips = $in_paragraph || $line =~ / -- extension only$/;
			push @output, $line if !$skips;
		}
		push @input, $line if !$skips;
	}
	write_test("sql/sql/$name.sql", @input);
	return write_test("sql/expected/$name.out", @output, $skips ? () : @expected);
}

sub adapt_isolation
{
	my ($name) = @_;
	my $spec = slurp_file("$top/test/isolation/specs/$name.spec");
	my ($head, @results) = split /(?=^\nstarting permutation)/m, slurp_file("$top/test/isolation/expected/$name.out");
	my @permutations = $spec =~ /^permutation .*/mg;
	$spec =~ s/^permutation .* # extension only\n//mg;
	my %is_used = map { $_ => 1 } map { /\w+/g } $spec =~ /^permutation .*/mg;
	my @unused = sort grep { !$is_used{$_} } $spec =~ /^step (\w+)/mg;
	write_test("specs/specs/$name.spec", $spec);
	return write_test("specs/expected/$name.out", (map { "unused step name: $_\n" } @unused), $head =~ s/^unused step.*\n//mgr,
		@results[ grep { $permutations[$_] !~ /# extension only$/ } 0 .. $#permutations ]);
}

my $files = $ENV{LEASE_DEST} . (run_command([ $ENV{PG_CONFIG}, '--sharedir' ]))[0] . '/extension';
append_to_file("$files/lease_hosted.control", "default_version = '1'\n");
append_to_file("$files/lease_hosted--1.sql", (run_command([ "$top/sql/hosted/generate", '--extension' ]))[0]);
write_test('sql/sql/include/' . basename($_), slurp_file($_)) for glob "$top/test/sql/include/*";

my $node = Lease::Node::make('shared');
for ([ 'sql', 'sql', \&adapt_regress, $ENV{PG_REGRESS} ],
	[ 'specs', 'isolation/specs', \&adapt_isolation, dirname($ENV{PG_REGRESS}) . '/../isolation/pg_isolation_regress' ])
{
	my ($kind, $folder, $adapt, $program) = @$_;
	my @names = grep { !$extension_only{"$kind/$_"} } map { /(\w+)\.\w+$/ } glob "$top/test/$folder/*.*";
	$adapt->($_) for @names;
	chdir "$dir/$kind" or die $!;    # pg_regress looks for expected/ here
	my ($out) = run_command([ $program, "--bindir=$ENV{BINDIR}", '--host', $node->host, '--port', $node->port,
		"--inputdir=$dir/$kind", "--outputdir=$dir/$kind", '--encoding=UTF8', '--no-locale', @names ]);
	ok(scalar($out =~ /^test $_ +\.\.\. ok|^ok \d+ +- $_ /m), "$kind/$_") for @names;
	diag(substr slurp_file("$dir/$kind/regression.diffs"), 0, 12000) if -s "$dir/$kind/regression.diffs";
}

chdir $top or die $!;
Lease::Node::unhurt($node);
$node->stop;
done_testing();
