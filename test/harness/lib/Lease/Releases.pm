# The earlier releases, as release/commits.txt lists them. The sandbox puts their sources into build/VERSION if the
# repository has its git history.
package Lease::Releases;

use strict;
use warnings;

use Cwd qw(abs_path);
use Exporter qw(import);
use File::Basename;
use PostgreSQL::Test::Utils;
use Test::More;

our @EXPORT_OK = qw(releases_from sql_versions_from need_sources);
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

# Like releases_from(), but without the patches, which are no versions for CREATE EXTENSION.
sub sql_versions_from
{
	my ($first) = @_;
	return grep { /^\d+\.\d+$/ } releases_from($first);
}

# Skips the whole test unless the sources of these releases are there.
sub need_sources
{
	my (@releases) = @_;
	my $missing = join ', ', grep { !-d "$top/build/$_" } @releases;
	plan skip_all => "!!! THIS TEST NEEDS THE GIT HISTORY, for the sources of release $missing" if $missing;
	return;
}

1;
