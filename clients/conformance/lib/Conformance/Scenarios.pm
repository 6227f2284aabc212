# Collects the scenarios. Each is a title, about how many seconds it takes, what happens and has to be true, and options:
#   load              its need of processor time, if one ticking probe needs 1
#   restarts          it restarts or fills the server, so it gets one for itself
#   blocking          it is about waiters that block, so they do that on the hosted script too
#   needs_extension   it does not apply to the hosted script
#   needs             it applies to the languages with this property in Languages.pm
#   since             it applies to servers of this version and later ones
#   libraries         the same for the libraries
# A scenario with many probes starts one after the other. Otherwise the scenarios beside it get no processor time.
package Conformance::Scenarios;

use strict;
use warnings;

use Module::Load;

# Returns the scenarios by their numbers.
sub all
{
	my %all;
	for my $subject ('Conformance::Random', map { "Conformance::Scenarios::$_" } qw(Batches Connections Crowds Endings Failovers Flushes HandOvers Holding Outages Periods Places Pools Records Reports Runs Schedules Servers Silence Stalls Waiting))
	{
		load $subject;
		my %scenarios = $subject->scenarios;
		for my $number (keys %scenarios)
		{
			my ($title, $seconds, $play, %options) = @{ $scenarios{$number} };
			$all{$number} = { number => $number, title => $title, seconds => $seconds, play => $play, load => 1, since => 0, libraries => 0, %options };
		}
	}
	return %all;
}

1;
