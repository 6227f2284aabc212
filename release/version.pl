# Keeps the version the same in all files that name it.
#   version.pl check      fails if a file disagrees with lease.control
#   version.pl next X.Y   lists the current release in commits.txt, and starts version X.Y
#   version.pl release    dates and freezes the current version
# Invariant: a command that is refused changes nothing. No command commits, tags or uploads.
use strict;
use warnings;

use FindBin;
use POSIX qw(LC_TIME setlocale strftime);
use version;

chdir "$FindBin::Bin/.." or die "chdir: $!\n";
setlocale(LC_TIME, 'C');

# These patterns match the text that precedes the version. SQL has versions such as 1.2, and packages such as 1.2.0.
my %sql_version_in = (
	'lease.control' => qr/^default_version = '/m,
	'doc/jobs.md' => qr/^ok +extension +version /m);
my $maven = qr{<artifactId>pg-lease</artifactId>\s*<version>};
my $npm = qr/"name": "pg-lease",\s*"version": "/;
my %package_version_in = (
	'META.json' => qr/^(?: {3}| {9})"version": "/m,
	'clients/go/README.md' => qr/ lease\@v/,
	'clients/java/README.md' => $maven,
	'clients/java/examples/pom.xml' => $maven,
	'clients/java/pom.xml' => $maven,
	'clients/node/package-lock.json' => $npm,
	'clients/node/package.json' => $npm,
	'clients/python/pyproject.toml' => qr/^version = "/m);
my %last_release_in = ('README.md' => qr/The current release is /);
my $number = qr/\d+(?:\.\d+)+/;
my $suffix = qr/[-.+~]?[a-z]\w*/i;    # This matches -SNAPSHOT and rc1, but not Debian's revision.

sub read_file
{
	my ($file) = @_;
	open my $in, '<', $file or die "$file: $!\n";
	local $/ = undef;
	return scalar <$in>;
}

sub write_file
{
	my ($file, @text) = @_;
	open my $out, '>', $file or die "$file: $!\n";
	print $out @text;
	return close($out) || die "$file: $!\n";
}

sub run
{
	my (@command) = @_;
	return system(@command) == 0 || die "@command failed.\n";
}

sub set_version
{
	my ($version, %places) = @_;
	write_file($_, read_file($_) =~ s/$places{$_}\K$number/$version/gr) for keys %places;
	return;
}

# Returns a line for each file that has another version, or none.
sub mismatches
{
	my ($expected, %places) = @_;
	my @lines;
	for my $file (sort keys %places)
	{
		my @found = read_file($file) =~ /$places{$file}($number$suffix?)/g;
		push @lines, "$file does not name the version where release/version.pl expects it.\n" if !@found;
		push @lines, map { "$file has version $_, but should have $expected.\n" } grep { $_ ne $expected } @found;
	}
	return @lines;
}

my ($current) = read_file('lease.control') =~ /$sql_version_in{'lease.control'}($number)/;
my ($patch) = read_file('META.json') =~ /$package_version_in{'META.json'}\d+\.\d+\.(\d+)/;
my $package = "$current.$patch";
my $frozen_script = "sql/lease--$current.sql";
my $debian_date = strftime('%a, %d %b %Y %T +0000', gmtime);

sub check
{
	my $previous = (read_file('release/commits.txt') =~ /^($number) /mg)[-1];
	my ($heading) = read_file('CHANGELOG.md') =~ /^## \[(.*?)\]/m;
	my $expected_heading = -e $frozen_script ? $package : 'Unreleased';
	my @problems = (
		mismatches($current, %sql_version_in),
		mismatches($package, %package_version_in, 'debian/changelog' => qr/\Alease \(/),
		mismatches(-e $frozen_script ? $current : $previous, %last_release_in));
	push @problems, "CHANGELOG.md starts with [$heading], but should start with [$expected_heading].\n" if $heading ne $expected_heading;
	push @problems, "release/commits.txt ends with $previous, but no script updates that to $current.\n" if !-e "sql/lease--$previous--$current.sql";
	die @problems if @problems;
	return;
}

# Returns the commit with the tag of the current release, or HEAD if there is no such tag.
sub released_commit
{
	chomp(my $commit = qx(git rev-parse --quiet --verify 'v$package^{commit}' || git rev-parse --quiet --verify HEAD));
	die "Commit the release of $current first, so that its commit can be listed.\n" if !$commit || !qx(git ls-tree $commit $frozen_script);
	return $commit;
}

sub start_next
{
	my ($next) = @_;
	die "Name a version after $current, with two numbers: make next-version NEXT=X.Y\n"
	  if ($next // '') !~ /\A[1-9]\d*\.(?:0|[1-9]\d*)\z/ || version->parse("v$next") <= version->parse("v$current");
	die "Version $current is not released yet. Run make release first.\n" if !-e $frozen_script;
	check();
	my $commit = released_commit();
	my ($maintainer) = read_file('debian/control.in') =~ /^Maintainer: (.*)/m;

	write_file('release/commits.txt', read_file('release/commits.txt'), "$current $commit\n");
	set_version($next, %sql_version_in);
	set_version("$next.0", %package_version_in);
	write_file('CHANGELOG.md', read_file('CHANGELOG.md') =~ s/^(?=## )/## [Unreleased]\n\n/mr);
	write_file('debian/changelog', <<~"END", read_file('debian/changelog'));
		lease ($next.0-1) UNRELEASED; urgency=medium

		  * New version. Run ALTER EXTENSION lease UPDATE in each database.

		 -- $maintainer  $debian_date

		END
	write_file("sql/lease--$current--$next.sql", <<~"END");
		-- Updates lease from $current to $next.
		\\echo Use "ALTER EXTENSION lease UPDATE TO '$next'" to load this file. \\quit
		END
	run('sql/hosted/generate');
	print "Listed $commit as release $current, and started version $next. Review and commit the changes.\n";
	return;
}

sub release
{
	die "Version $current is already released. Start the next one with make next-version NEXT=X.Y\n" if -e $frozen_script;
	check();
	die "Describe version $current under [Unreleased] in CHANGELOG.md first.\n" if read_file('CHANGELOG.md') =~ /^## \[Unreleased\]\s*^## /m;
	run('sql/hosted/generate', '--check');
	run('make', '-s', 'freeze');

	my $today = strftime('%F', gmtime);
	write_file('CHANGELOG.md', read_file('CHANGELOG.md') =~ s/^## \[Unreleased\]/## [$package] - $today/mr);
	write_file('debian/changelog', read_file('debian/changelog') =~ s/^ -- .*>  \K.*/$debian_date/mr);
	set_version($current, %last_release_in);
	print qq{Dated and froze $package. Commit the changes, and continue with "Releases" in CONTRIBUTING.md.\n};
	return;
}

my %commands = (check => \&check, next => \&start_next, release => \&release);
my $command = $commands{ shift // '' } or die "usage: version.pl check | next X.Y | release\n";
$command->(@ARGV);
