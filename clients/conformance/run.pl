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
use List::Util qw(sum0);
use POSIX ();
use PostgreSQL::Test::Utils;
use Test::More;
use Time::HiRes qw(sleep);

my $capacity = 10;    # for the loads of the scenarios that run at once
my $limit = 300;    # seconds for a scenario
my %scenarios = Conformance::Scenarios::all();

my ($languages, @missing) = languages(split ' ', $ENV{LANGS} // '');
for (@missing)
{
	diag("!!! $_ CANNOT BE HAD HERE, and its library is not tested.");
  SKIP: { $ENV{CI} ? fail("$_ is installed") : skip("$_ cannot be had here", 1) }
}

# The times that follow from a ttl are the same everywhere.
for my $name (sort keys %$languages)
{
	my @ttls = (1, 1.5, 3, 7, 30, 61, 3600);
	my $numbers = sub { my ($probe) = @_; return [ map { (run_command([ @$probe, 'numbers', '-', $_ ]))[0] =~ s/^\S+ //r } @ttls ] };
	is_deeply($numbers->($languages->{$name}{run}), $numbers->(["$FindBin::Bin/../../build/clients/leasectl"]), "$name: the times of leasectl");
}

my @chosen = map { $scenarios{$_} // die "There is no scenario $_.\n" } split ' ', $ENV{SCENARIOS} || join ' ', keys %scenarios;
@chosen = grep { !$_->{needs_extension} } @chosen if $ENV{HOSTED};
my @waiting;
for my $round (1 .. $ENV{TIMES} || 1)
{
	# Long scenarios come first, so that all end at about the same time. Restarts cannot overlap, so they count as long.
	for my $scenario (sort { !$a->{restarts} <=> !$b->{restarts} || $b->{seconds} <=> $a->{seconds} || $a->{number} <=> $b->{number} } @chosen)
	{
		push @waiting, { %$scenario, language => $_, id => "c$scenario->{number}_${_}_$round" } for sort keys %$languages;
	}
}

sub make_node
{
	my ($name) = @_;
	my $node = Lease::Node::make($name, listen_addresses => '127.0.0.1', max_connections => 300,
		log_statement => 'all', log_connections => 'on', shared_buffers => '128MB', log_line_prefix => '%m [%p] %d ');
	Lease::Node::install($node, 'template1');
	$node->safe_psql('postgres', 'CREATE ROLE visitor LOGIN');
	return $node;
}
my $node = make_node('conformance');
my $restarting = (grep { $_->{restarts} } @chosen) && make_node('restarting');

# Plays a scenario in this process, which then ends. The first line of its report is the time that was left
# between the work's last step and the expiry, if the scenario measures it.
sub play
{
	my ($job) = @_;
	local $SIG{ALRM} = sub { die "it takes longer than $limit s\n" };
	my $stage;
	my $fine = eval {
		alarm $limit;
		$stage = Conformance::Stage->new($job->{restarts} ? $restarting : $node, $languages->{ $job->{language} }, $job->{id});
		$job->{play}->($stage);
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
	my $restarts_now = grep { $_->{restarts} } values %playing;
	my ($next) = grep { !$restarts_now || !$waiting[$_]{restarts} } 0 .. $#waiting;
	if (defined $next && sum0(map { $_->{load} } $waiting[$next], values %playing) <= $capacity)
	{
		my $job = splice @waiting, $next, 1;
		$job->{report} = $node->basedir . "/$job->{id}.report";
		my $pid = fork // die $!;
		play($job) if !$pid;
		$playing{$pid} = $job;
		sleep 0.2;    # so that probes do not start all at once
		next;
	}
	my $job = delete $playing{ waitpid -1, 0 } or next;
	my $fine = $? == 0;
	my ($left, $report) = -e $job->{report} ? split /\n/, slurp_file($job->{report}), 2 : ('', 'It has ended without a report.');
	ok($fine, "$job->{language} $job->{number}: $job->{title}") or diag($report);
	$least{ $job->{language} } = $left if $left ne '' && $left < ($least{ $job->{language} } // 9e9);
}
diag(sprintf "%s: the work's last step came at least %.2f s before the expiry.", $_, $least{$_}) for sort keys %least;

for ($node, $restarting || ())
{
	Lease::Node::unhurt($_);
	$_->stop;
}
done_testing();
