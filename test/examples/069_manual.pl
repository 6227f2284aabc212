# The pages name all objects, options and alerts, and the test of each promise.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib", "$FindBin::Bin/../../clients/conformance/lib";

use Conformance::Scenarios;
use Lease::Examples;
use Lease::Node;
use Lease::Odd;
use PostgreSQL::Test::Utils;
use Test::More;

chdir "$FindBin::Bin/../.." or die "chdir: $!";

my $manual = join '', map { text_of($_) } glob 'doc/*.md';
my @names = text_of('monitoring/alerts.yml') =~ /- alert: (\w+)/g;
for my $query (split /^(?=\w+:$)/m, text_of('monitoring/queries.yml'))
{
	my ($prefix) = $query =~ /\A(\w+):/;
	push @names, map { "${prefix}_$_" } $query =~ /- (\w+): \{usage: (?:GAUGE|COUNTER)/g;
}
is_deeply([ grep { $manual !~ /`$_`/ } @names ], [], 'the manual names each alert and metric');
my @programs = grep { !/\.(pl|mod|sum)$/ } glob 'test/drivers/*.* test/drivers/*/*.go';
is_deeply([ grep { $manual !~ m{\]\(\.\./\Q$_\E\)} } @programs ], [], 'the manual links to the program of each driver');

my ($version) = text_of('META.json') =~ /^ {3}"version": "(.*)",$/m;
like(text_of('clients/go/README.md'), qr/lease\@v\Q$version\E /, 'the page for Go installs this version');

my ($promises) = text_of('test/README.md') =~ /^(## \S+: .*)/ms;
my $test = qr{[a-z_/]+/[a-z0-9_]+};
my @rows = grep { !/^\| (promise|---) \|/ } $promises =~ /^\| .*/mg;
cmp_ok(scalar @rows, '>=', scalar(() = text_of('README.md') =~ /^- \*\*/mg), 'test/README.md has a row for each promise and limit of README');
is_deeply([ grep { !m{\| (`$test` )+\|$} } @rows ], [], 'each promise names a test');
my @tests = map { s{^isolation/}{isolation/specs/}r } $promises =~ m{`($test)`}g;
is_deeply([ grep { !(() = glob "test/$_.*") } @tests ], [], 'the tests of the promises exist');
while ($promises =~ /^## (\S+): (.*)$/mg)
{
	my ($page, $section) = ($1, $2);
	like(text_of($page), qr/^## \Q$section\E$/m, "$page has the section $section, whose promises have tests");
}
my ($failovers) = text_of('test/README.md') =~ /^## Failover in the libraries$(.*?)^## /ms;
my @listed = map { split /, / } $failovers =~ /\| ([\d, ]+) \|$/mg or die 'test/README.md lists no scenarios';
my %scenarios = Conformance::Scenarios::all();
is_deeply([ grep { !$scenarios{$_} } @listed ], [], 'the scenarios of the promises exist');

my $node = Lease::Node::make('manual');
my $man_page = text_of('doc/leasectl.1.scd');
my @options = (run_command([qw(leasectl --help)]))[0] =~ /--(?!help|version)[a-z][a-z-]*/g or die 'leasectl shows no options';
is_deeply([ grep { $man_page !~ /\Q$_\E\b/ } @options ], [], 'the page of leasectl has every option of --help');

# The reference has each name that SQL can call or read, with its arguments, and each setting.
my $reference = text_of('doc/reference.md');
is_deeply([ grep { $reference !~ /\b$_\b/ } @Lease::Odd::states ], [], 'the reference names each SQLSTATE that unusual calls may raise');
my @functions = split /\n/, $node->safe_psql('postgres', q{
	SELECT proname || '|' || CASE WHEN proname = 'lease_fenced' THEN '() → trigger' WHEN proname = 'lease_activity' THEN '()'
		ELSE '(' || regexp_replace(pg_get_function_arguments(p.oid), '\mIN |::\w+(\[\])?', '', 'g') || ')' END
	FROM pg_proc p JOIN pg_depend d ON d.objid = p.oid AND d.classid = 'pg_proc'::regclass AND d.deptype = 'e'
	WHERE d.refobjid = (SELECT oid FROM pg_extension WHERE extname = 'lease') AND proname ~ '^lease_' ORDER BY 1});
is(scalar @functions, 42, 'the extension has 42 public functions and procedures');
for my $function (@functions)
{
	my ($name, $arguments) = split /\|/, $function;
	ok(scalar($reference =~ /`(?:CALL )?\Q$name$arguments\E/), "the reference has $name with its arguments as they are");
}
for my $relation (split /\n/, $node->safe_psql('postgres', q{
	SELECT relname FROM pg_class c JOIN pg_depend d ON d.objid = c.oid AND d.classid = 'pg_class'::regclass AND d.deptype = 'e'
	WHERE d.refobjid = (SELECT oid FROM pg_extension WHERE extname = 'lease')}))
{
	ok(scalar($reference =~ /^### \Q$relation\E$|`\Q$relation\E`/m), "$relation is in the reference");
}
for my $column (split /\n/, $node->safe_psql('postgres', q{SELECT attrelid::regclass || '.' || attname FROM pg_attribute WHERE attrelid IN ('leases'::regclass, 'lease_waiters'::regclass, 'lease_runs'::regclass) AND attnum > 0}))
{
	my ($view, $name) = split /\./, $column;
	my ($section) = $reference =~ /^### \Q$view\E\n(.*?)^###/ms;
	ok(scalar($section =~ /^\|.*`\Q$name\E`/m), "$column is in the reference");
}
my %settings = map { $_ => 1 } text_of('src/entry/settings.cpp') =~ /"(lease\.\w+)"/g;
is(scalar keys %settings, 5, 'five settings');
for my $setting (sort keys %settings)
{
	ok(scalar($reference =~ /^\| `\Q$setting\E`/m), "$setting is in the reference");
}

$node->stop;
done_testing();
