# Random choices that follow from SEED.
package Conformance::Random::Dice;

use strict;
use warnings;

use Digest::MD5 qw(md5);
use Exporter 'import';

our @EXPORT_OK = qw(seed roll_for one_of chance between);

my $seed = $ENV{SEED} // 1;

sub seed { return $seed }

# The next choices depend only on the seed and on these words, so they do not change with the timing of others.
sub roll_for { my @words = @_; return srand unpack 'N', md5("$seed @words") }

sub one_of { my @choices = @_; return $choices[ rand @choices ] }
sub chance { my ($share) = @_; return rand() < $share }
sub between { my ($least, $most) = @_; return $least + rand() * ($most - $least) }

1;
