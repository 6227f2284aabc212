# The pages quote their files truly, and their links work.
use strict;
use warnings;

use File::Basename;
use FindBin;
use Test::More;

chdir "$FindBin::Bin/../.." or die "chdir: $!";
my @pages = glob '*.md {doc,clients,bench}/{,*/}*.md clients/conformance/*/*.md {test,examples,release,sql}/*.md doc/*.scd';

my $marker = qr/(?| *<!-- (\S+) -->|; (\S+))$/m;    # names the file that the next code block quotes

sub text_of { local @ARGV = @_; local $/ = undef; return scalar <<>> }
sub prose { my ($page) = @_; return text_of($page) =~ s/^ *```.*?^ *```$//gmsr }
sub anchors { my ($page) = @_; return map { lc =~ s/[^a-z0-9 _-]//gr =~ s/ /-/gr } prose($page) =~ /^#+ (.*)$/mg }
sub unindented { my ($text) = @_; return "\n$text" =~ s/^[ \t]+//gmr }

for my $page (@pages)
{
	my ($text, @wrong, @broken) = text_of($page);
	while ($text =~ /^(?:$marker\n+)? *```(\w*)\n(.*?)^ *```$/msg)
	{
		my ($file, $language, $block) = ($1, $2, $3);
		if ($file) { push @wrong, $file if !-e $file || index(unindented(text_of($file)), unindented($block)) < 0 }
		elsif ($language ne 'text' && $page =~ m{^(README|doc/[^/]+\.md$)}) { push @wrong, $block }
	}
	push @wrong, map { "no code block follows the marker of $_" } $text =~ /^$marker(?!\n+ *```\w*\n)/mg;
	is("@wrong", '', "$page: each example is a true quote of a file");
	for my $link (grep { !/^https?:/ } prose($page) =~ /\]\(([^)\s]+)\)/g)
	{
		my ($file, $anchor) = $link =~ /^([^#]*)#?(.*)$/;
		my $target = $file eq '' ? $page : dirname($page) . "/$file";
		push @broken, $link if !-e $target || $anchor ne '' && !grep { $_ eq $anchor } anchors($target);
	}
	is("@broken", '', "$page: links lead somewhere");
}

done_testing();
