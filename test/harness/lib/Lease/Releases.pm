# The earlier releases, as release/commits.txt lists them. The sandbox puts their sources into build/VERSION if the
# repository has its git history, and gives their install scripts to the servers.
package Lease::Releases;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter qw(import);
use File::Basename;
use PostgreSQL::Test::Utils;
use Test::More;
use version;

our @EXPORT_OK = qw(releases_from previous_release sql_versions_from hosted_versions is_older need_sources install_extension_of build_leasectl_of);
my $top = abs_path(dirname(__FILE__) . '/../../../..');

# Returns this release and all later ones, oldest first.
sub releases_from
{
	my ($first) = @_;
	my @releases = slurp_file("$top/release/commits.txt") =~ /^(\d\S*) /mg;
	shift @releases while @releases && $releases[0] ne $first;
	die "release/commits.txt does not list $first" if !@releases;
	return @releases;
}

# Returns the release before the current version. Rolling deployments are tested against this one only.
sub previous_release { return (releases_from('1.0'))[-1] }

# Like releases_from(), but without the patches, which are no versions for CREATE EXTENSION.
sub sql_versions_from
{
	my ($first) = @_;
	return grep { /^\d+\.\d+$/ } releases_from($first);
}

# Returns the releases that have brought a new hosted script. It needs their sources.
sub hosted_versions
{
	return grep { /^\d+\.\d+$/ || slurp_file("$top/build/$_/sql/hosted/version.txt") eq "$_\n" } releases_from('1.1');
}

# Compares versions such as 1.7, 1.7.1 and 1.10, which are no decimal numbers.
sub is_older
{
	my ($release, $other) = @_;
	return version->parse("v$release") < version->parse("v$other");
}

# Skips the whole test unless the sources of these releases are there.
sub need_sources
{
	my (@releases) = @_;
	my $missing = join ', ', grep { !-d "$top/build/$_" } @releases;
	plan skip_all => "it needs the git history, for the sources of release $missing" if $missing;
	return;
}

sub make_in
{
	my ($release, @arguments) = @_;
	return system_or_bail('make', '-s', '-j2', '-C', "$top/build/$release", "PG_CONFIG=$ENV{PG_CONFIG}", @arguments);
}

# Builds the extension of a release, and installs it below that directory. Before 1.7.1, NO_INSTALL would prevent that.
sub install_extension_of
{
	my ($release, $destination) = @_;
	return make_in($release, "DESTDIR=$destination", 'NO_INSTALL=', 'LEASECTL=', 'CXXFLAGS=-O0', 'install');
}

# Builds build/RELEASE/build/leasectl/leasectl.
sub build_leasectl_of
{
	my ($release) = @_;
	return make_in($release, 'CXXFLAGS=-O0', 'SCDOC=', 'leasectl');
}

1;
