# Prints the files that README.md links to, directly or through other pages.
use strict;
use warnings;

use Cwd 'realpath';
use File::Basename;
use File::Spec;

my %is_listed;
my @pages = 'README.md';
while (my $page = shift @pages)
{
	open my $file, '<', $page or die "$page: $!\n";
	my $text = do { local $/ = undef; <$file> };
	close $file;
	$text =~ s/^ *```.*?^ *```$//gms;
	for my $link ($text =~ /\]\((?!\w+:)([^\s)#]+)/g)
	{
		my $target = dirname($page) . "/$link";
		-e $target or die "$page: there is no $link\n";
		$target = File::Spec->abs2rel(realpath($target));
		next if $is_listed{$target}++;
		print "$target\n";
		push @pages, $target if $target =~ /\.md$/;
	}
}
