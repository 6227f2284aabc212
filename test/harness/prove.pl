# prove.pl COUNTS FILE...: runs tests as prove does, and writes to the file COUNTS
# "passed failed" over all their assertions, then a line "failed FILE" for each test that failed, and the skips in the
# format of counts.bash. A test that skips all its assertions counts as one skip.
# A test that dies, does not end, or does not keep to its plan, has at least one failure.
use strict;
use warnings;
use FindBin;
use TAP::Harness;

# BAIL_OUT would cancel the other tests, and PostgreSQL's modules call it whenever a server or command fails. With
# this method, it only ends its own test with an error.
sub TAP::Parser::Result::Bailout::is_bailout { return 0 }

my ($counts, @files) = @ARGV;
@files = grep { !/$ENV{EXCEPT}/ } @files if $ENV{EXCEPT};
my $limit = $ENV{LONG} ? 7200 : 1800;    # seconds for each; conformance, the longest, takes half of that on a slow machine

sub command
{
	my ($file) = @_;
	return [ "$FindBin::Bin/reaper", "--limit=$limit", $file =~ /\.pl$/ ? ($^X) : (), $file ];
}

# A signal to us goes to all that we started, and we end after them.
setpgrp(0, 0);
$SIG{TERM} = sub {
	$SIG{TERM} = 'IGNORE';
	kill TERM => -$$;
	1 while wait > 0;
	exit 143;
};

my %skips;    # the count for each "FILE: REASON"
my %has_bailed_out;    # The exit status does not show that if it was a child of the test.

sub read_line
{
	my ($file, $line) = @_;
	# The parser does not look into subtests, whose assertions are indented.
	$skips{"$file: $1"}++ if $line =~ /^(?: *ok\b.*?|1\.\.0) # skip\b *(.*)/i;
	if ($line =~ /^Bail out!/)
	{
		warn "$file: $line\n";
		$has_bailed_out{$file} = 1;
	}
	return;
}

sub watch_parser
{
	my ($parser, $job) = @_;
	return $parser->callback(ALL => sub { read_line($job->[0], $_[0]->raw) });
}

my $aggregate = TAP::Harness->new({
	callbacks => { made_parser => \&watch_parser },
	timer => 1, failures => 1, jobs => $ENV{JOBS} // 2,
	exec => sub { command($_[1]) } })->runtests(@files);

my $failed = 0;
my @bad;
for my $name ($aggregate->descriptions)
{
	my ($parser) = $aggregate->parsers($name);
	next unless $parser->has_problems || $has_bailed_out{$name};
	push @bad, "failed $name";
	$failed += scalar($parser->failed) || 1;
}

open my $out, '>', $counts or die "$counts: $!";
my $passed = $aggregate->passed - $aggregate->skipped;
print $out "$_\n" for "$passed $failed", @bad, map { "skipped $skips{$_} in $_" } sort keys %skips;
close $out or die "$counts: $!";
exit($failed ? 1 : 0);
