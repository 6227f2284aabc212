# Reads the files of examples/, which users copy and the pages quote.
package Lease::Examples;

use strict;
use warnings;

use Exporter 'import';
use File::Basename;
use PostgreSQL::Test::Utils;

our @EXPORT = qw(examples text_of write_executable);

# Returns a file by its path from the top folder.
sub text_of { my ($path) = @_; return slurp_file(dirname(__FILE__) . "/../../../../$path") }

sub examples
{
	my @names = @_;
	my @texts = map { text_of("examples/$_") } @names;
	return wantarray ? @texts : $texts[0];
}

# Creates or replaces a file, as a user does with a copy of an example.
sub write_executable
{
	my ($path, $text) = @_;
	unlink $path;
	append_to_file($path, $text);
	chmod 0755, $path or die $!;
	return;
}

1;
