# Keeps the version the same in all files that name it.
#   version.pl check          fails if a file disagrees with lease.control or META.json
#   version.pl next X.Y[.Z]   lists the current release in commits.txt, and starts that version
#   version.pl release        dates and freezes the current version
# Release X.Y.0 is called X.Y. A patch X.Y.Z keeps the extension's SQL version X.Y and its scripts.
# A new X.Y deletes the install script of the outgoing version, which tests then take from the git history.
# Invariant: a command that is refused changes nothing. No command commits, tags or uploads.
use strict;
use warnings;

use Digest::SHA qw(sha256_hex);
use FindBin;
use POSIX qw(LC_TIME setlocale strftime);
use version;

chdir "$FindBin::Bin/.." or die "chdir: $!\n";
setlocale(LC_TIME, 'C');

# These patterns match the text that precedes the version. SQL has versions such as 1.2, and packages such as 1.2.0.
my %sql_version_in = ('lease.control' => qr/^default_version = '/m);
my %hosted_version_in = ('sql/hosted/version.txt' => qr/\A/);
my $maven = qr{<artifactId>pg-lease</artifactId>\s*<version>};
my $npm = qr/"name": "pg-lease",\s*"version": "/;
my %package_version_in = (
	'META.json' => qr/^(?: {3}| {9})"version": "/m,
	'clients/cpp/CMakeLists.txt' => qr/^project\(pg_lease VERSION /m,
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

my ($sql_version) = read_file('lease.control') =~ /$sql_version_in{'lease.control'}($number)/;
my ($patch) = read_file('META.json') =~ /$package_version_in{'META.json'}\d+\.\d+\.(\d+)/;
my $package = "$sql_version.$patch";
my $current = $patch ? $package : $sql_version;
my $next_patch = "$sql_version." . ($patch + 1);
my ($heading) = read_file('CHANGELOG.md') =~ /^## \[(.*?)\]/m;
my $is_released = $patch ? read_file('CHANGELOG.md') =~ /^## \[\Q$package\E\]/m : -e "sql/lease--$sql_version.sql";
my $hosted_checksum = sha256_hex(read_file('sql/lease-hosted-plain.sql')) . "  sql/lease-hosted-plain.sql\n";
my $debian_date = strftime('%a, %d %b %Y %T +0000', gmtime);

# The hosted script replaces nothing in a database that has its version, so a changed script needs a new one.
sub hosted_problems
{
	return if $hosted_checksum eq read_file('release/hosted.sha256');
	return "The hosted script has changed, but version $current is released. Run make next-version first.\n" if $is_released;
	return if !mismatches($current, %hosted_version_in);
	return "The hosted script has changed. Write $current into sql/hosted/version.txt, and run sql/hosted/generate.\n";
}

sub precedes_current
{
	my ($release) = @_;
	my ($its_sql_version, $its_patch) = $release =~ /(\d+\.\d+)(?:\.(\d+))?/;
	return -e "sql/lease--$its_sql_version--$sql_version.sql" if !$patch;
	return $its_sql_version eq $sql_version && ($its_patch // 0) == $patch - 1;
}

sub check
{
	my $previous = (read_file('release/commits.txt') =~ /^($number) /mg)[-1];
	my $expected_heading = $is_released ? $package : 'Unreleased';
	my @problems = (
		mismatches($sql_version, %sql_version_in),
		mismatches($package, %package_version_in, 'debian/changelog' => qr/\Alease \(/),
		mismatches($is_released ? $current : $previous, %last_release_in),
		hosted_problems());
	push @problems, "CHANGELOG.md starts with [$heading], but should start with [$expected_heading].\n" if $heading ne $expected_heading;
	push @problems, "Version $current is released. Remove that heading, and let make next-version NEXT=$next_patch add it.\n"
	  if $is_released && $heading eq 'Unreleased';
	push @problems, "release/commits.txt ends with $previous, which is not the release before $current.\n" if !precedes_current($previous);
	die @problems if @problems;
	return;
}

# Returns the commit with the tag of the current release, or HEAD if there is no such tag.
sub released_commit
{
	chomp(my $commit = qx(git rev-parse --quiet --verify 'v$package^{commit}' || git rev-parse --quiet --verify HEAD));
	die "Commit the release of $current first, so that its commit can be listed.\n"
	  if !$commit || !qx(git ls-tree $commit sql/lease--$sql_version.sql) || qx(git show $commit:CHANGELOG.md) !~ /^## \[\Q$package\E\]/m;
	return $commit;
}

sub start_packages
{
	my ($next, $debian_note) = @_;
	my ($maintainer) = read_file('debian/control.in') =~ /^Maintainer: (.*)/m;
	set_version($next, %package_version_in);
	write_file('CHANGELOG.md', read_file('CHANGELOG.md') =~ s/^(?=## )/## [Unreleased]\n\n/mr);
	write_file('debian/changelog', <<~"END", read_file('debian/changelog'));
		lease ($next-1) UNRELEASED; urgency=medium

		  * $debian_note

		 -- $maintainer  $debian_date

		END
	return;
}

sub start_sql
{
	my ($next) = @_;
	my $outgoing = "sql/lease--$sql_version.sql";
	unlink $outgoing or die "$outgoing: $!\n";
	write_file('sql/released.sha256', read_file('sql/released.sha256') =~ s/^\w+  \Q$outgoing\E\n//mr);
	set_version($next, %sql_version_in, %hosted_version_in);
	write_file("sql/lease--$sql_version--$next.sql", <<~"END");
		-- Updates lease from $sql_version to $next.
		\\echo Use "ALTER EXTENSION lease UPDATE TO '$next'" to load this file. \\quit
		END
	run('sql/hosted/generate');
	return;
}

sub start_next
{
	my $next = shift // '';
	my $has_new_sql = $next =~ /\A[1-9]\d*\.(?:0|[1-9]\d*)\z/ && version->parse("v$next") > version->parse("v$sql_version");
	die "Name a version after $current: make next-version NEXT=X.Y, or NEXT=$next_patch for a patch\n" if !$has_new_sql && $next ne $next_patch;
	die "Version $current is not released yet. Run make release first.\n" if !$is_released;
	check();
	my $commit = released_commit();

	write_file('release/commits.txt', read_file('release/commits.txt'), "$current $commit\n");
	if ($has_new_sql)
	{
		start_packages("$next.0", 'New version. Run ALTER EXTENSION lease UPDATE in each database.');
		start_sql($next);
	}
	else
	{
		start_packages($next, "Patch release. Databases of version $sql_version need no ALTER EXTENSION.");
	}
	print "Listed $commit as release $current, and started version $next. Review and commit the changes.\n";
	return;
}

sub release
{
	die "Version $current is already released. Start the next one with make next-version.\n" if $is_released;
	check();
	die "Describe version $current under [Unreleased] in CHANGELOG.md first.\n" if read_file('CHANGELOG.md') =~ /^## \[Unreleased\]\s*^## /m;
	run('sql/hosted/generate', '--check');
	run('make', '-s', 'freeze') if !$patch;

	my $today = strftime('%F', gmtime);
	write_file('release/hosted.sha256', $hosted_checksum);
	write_file('CHANGELOG.md', read_file('CHANGELOG.md') =~ s/^## \[Unreleased\]/## [$package] - $today/mr);
	write_file('debian/changelog', read_file('debian/changelog') =~ s/^ -- .*>  \K.*/$debian_date/mr);
	set_version($current, %last_release_in);
	print qq{Dated and froze $package. Commit the changes, and continue with "Releases" in CONTRIBUTING.md.\n};
	return;
}

my %commands = (check => \&check, next => \&start_next, release => \&release);
my $command = $commands{ shift // '' } or die "usage: version.pl check | next X.Y[.Z] | release\n";
$command->(@ARGV);
