# The examples of the reference print what their comments show. Only tokens differ.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('reference');
sub without_tokens { my ($text) = @_; return $text =~ s/\b\d{16}\b/TOKEN/gr }

for my $file (qw(take.sql fence.sql runs.sql administer.sql))
{
	my $script = examples("reference/$file");
	$node->safe_psql('postgres', 'TRUNCATE dist_lock');
	IPC::Run::run([ 'psql', '-XAtq', '-v', 'VERBOSITY=terse', $node->connstr('postgres') ], '<', \$script, '>&', \my $printed);
	is(without_tokens($printed), without_tokens(join '', $script =~ /^-- ?(.*\n)/mg), "$file prints what it shows");
}

$node->stop;
done_testing();
