# run.pl: the scenarios, with the library of each language. README.md describes the probes.
#   LANGS="cpp python" SCENARIOS="3 16" TIMES=20    only these; that many times
# Most scenarios wait most of their time. So several run at once, each in a separate process and database.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/lib", "$FindBin::Bin/../../test/harness/lib";

use Conformance::Languages;
use Conformance::Scenarios;
use Conformance::Stage;
use Lease::Node;
use POSIX ();
use PostgreSQL::Test::Utils;
use Test::More;

my $at_once = 8;
my $limit = 180;    # seconds for a scenario
my %restarts = map { $_ => 1 } 14, 15;

my ($languages, @missing) = languages(split ' ', $ENV{LANGS} // '');
for (@missing)
{
	diag("!!! $_ CANNOT BE HAD HERE, and its library is not tested.");
  SKIP: { skip "$_ cannot be had here", 1 }
}

# The times that follow from a ttl are the same everywhere.
for my $name (sort keys %$languages)
{
	my @ttls = (1, 1.5, 3, 7, 30, 61, 3600);
	my $numbers = sub { my ($probe) = @_; return [ map { (run_command([ @$probe, 'numbers', '-', $_ ]))[0] =~ s/^\S+ //r } @ttls ] };
	is_deeply($numbers->($languages->{$name}{run}), $numbers->(["$FindBin::Bin/../../build/clients/leasectl"]), "$name: the times of leasectl");
}

my @numbers = split ' ', $ENV{SCENARIOS} // join ' ', keys %scenarios;
my @waiting;
for my $round (1 .. $ENV{TIMES} || 1)
{
	# Long scenarios come first, so that all end at about the same time.
	for my $number (sort { $scenarios{$b}[1] <=> $scenarios{$a}[1] || $a <=> $b } @numbers)
	{
		push @waiting, { number => $number, language => $_, id => "c${number}_${_}_$round" } for sort keys %$languages;
	}
}

sub make_node
{
	my ($name) = @_;
	my $node = Lease::Node::make($name, listen_addresses => '127.0.0.1', max_connections => 300,
		log_statement => 'all', log_line_prefix => '%m [%p] %d ');
	Lease::Node::install($node, 'template1');
	$node->safe_psql('postgres', 'CREATE ROLE visitor LOGIN');
	return $node;
}
my $node = make_node('conformance');
my $restarting = (grep { $restarts{$_} } @numbers) && make_node('restarting');

# Plays a scenario in this process, which then ends. The first line of its report is the time that was left
# between the work's last step and the expiry, if the scenario measures it.
sub play
{
	my ($job) = @_;
	local $SIG{ALRM} = sub { die "it takes longer than $limit s\n" };
	my $stage;
	my $fine = eval {
		alarm $limit;
		$stage = Conformance::Stage->new($restarts{ $job->{number} } ? $restarting : $node, $languages->{ $job->{language} }, $job->{id});
		$scenarios{ $job->{number} }[2]->($stage);
		$stage->check_ticks;
		1;
	};
	my $error = $@;
	alarm 0;
	append_to_file($job->{report}, ($stage->{left} // '') . "\n" . ($fine ? '' : $error . ($stage ? $stage->story : '')));
	eval { $stage->clean_up };
	POSIX::_exit($fine ? 0 : 1);
}

my (%playing, %least);
while (@waiting || %playing)
{
	my $restarts_now = grep { $restarts{ $_->{number} } } values %playing;
	my ($next) = grep { !$restarts_now || !$restarts{ $waiting[$_]{number} } } 0 .. $#waiting;
	if (defined $next && keys %playing < $at_once)
	{
		my $job = splice @waiting, $next, 1;
		$job->{report} = $node->basedir . "/$job->{id}.report";
		my $pid = fork // die $!;
		play($job) if !$pid;
		$playing{$pid} = $job;
		next;
	}
	my $job = delete $playing{ waitpid -1, 0 } or next;
	my $fine = $? == 0;
	my ($left, $report) = -e $job->{report} ? split /\n/, slurp_file($job->{report}), 2 : ('', 'It has ended without a report.');
	ok($fine, "$job->{language} $job->{number}: $scenarios{$job->{number}}[0]") or diag($report);
	$least{ $job->{language} } = $left if $left ne '' && $left < ($least{ $job->{language} } // 9e9);
}
diag(sprintf "%s: the work's last step came at least %.2f s before the expiry.", $_, $least{$_}) for sort keys %least;

for ($node, $restarting || ())
{
	Lease::Node::unhurt($_);
	$_->stop;
}
done_testing();
