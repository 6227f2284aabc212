# make.pl MAKEFILE...: prints the lines that GNU Make 3.81, which macOS has, would refuse or misread. Fails if there is one.
use strict;
use warnings;

my $modifier = qr/(?:export|override)\s+/;
my @anywhere = (
	qr/\$[({](?:file|guile|let|intcmp)\s/,
	qr/\.(?:ONESHELL|RECIPEPREFIX|SHELLFLAGS|SHELLSTATUS|EXTRA_PREREQS|NOTINTERMEDIATE|WAIT)\b/,
	qr/\b(?:GNUMAKEFLAGS|MAKE_HOST|MAKE_TERMOUT|MAKE_TERMERR)\b/,
	qr/\$\(shell command [^>]*$/,    # without a redirection, Make looks for a program of that name
);
my @outside_recipes = (
	qr/(?:^|:)\s*$modifier?private\s/,
	qr/^\s*$modifier?(?:undefine|-?load)\s/,
	qr/^\s*$modifier?define\s+\S+\s*[:+?]?=/,
	qr/(?:^|:)\s*$modifier$modifier/,
	qr/^[^=]*(?:!|::)=/,
	qr/&:/,
);

my $found = 0;
while (my $line = <<>>)
{
	next if $line =~ /^\s*#/;
	next if !grep { $line =~ $_ } @anywhere, $line =~ /^\t/ ? () : @outside_recipes;
	print "$ARGV: $line";
	$found = 1;
}
exit $found;
