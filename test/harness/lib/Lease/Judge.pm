# Judges holders of leases by the times of their work, which they noted outside the database. Each line
# of their files tells of one piece of work: lease, holder, token, begin and end, separated by tabs. All
# times are of one clock, in microseconds.
package Lease::Judge;

use strict;
use warnings;

use PostgreSQL::Test::Utils;

sub piece { my %piece; @piece{qw(lease holder token from to)} = @_; return \%piece }

# The work that these files tell of. The last line of a holder that was killed can be incomplete.
sub work_in { return map { piece(split /\t/, $_) } map { slurp_file($_) =~ /(.*)\n/g } @_ }

sub _tell
{
	my ($piece) = @_;
	return sprintf '%s, %s, token %s, from %.3f to %.3f s', @$piece{qw(lease holder token)}, map { $_ / 1e6 } @$piece{qw(from to)};
}

# Returns what no lease allows: two holders at the same time, and tokens that fall or come back.
sub violations
{
	my (%latest, %highest, %owner, @found);
	for my $piece (sort { $a->{from} <=> $b->{from} } @_)
	{
		my ($lease, $holder, $token) = @$piece{qw(lease holder token)};
		my $latest = $latest{$lease} // $piece;
		push @found, 'two holders: ' . _tell($latest) . '; ' . _tell($piece)
		  if $latest->{holder} ne $holder && $latest->{to} > $piece->{from};
		$latest{$lease} = $piece if $latest->{to} <= $piece->{to};

		$highest{$lease} //= $token;
		push @found, "token fell from $highest{$lease}: " . _tell($piece) if $token < $highest{$lease};
		$highest{$lease} = $token if $token > $highest{$lease};

		$owner{$token} //= "$lease, $holder";
		push @found, "token came back, after $owner{$token}: " . _tell($piece) if $owner{$token} ne "$lease, $holder";
	}
	return @found;
}

1;
