# The guides show what leasectl prints on a terminal. Only times, tokens and the widths of columns may differ.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('output', fsync => 'on', timezone => 'Europe/Berlin');
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN');
my %as_app = (PGHOST => $node->host, PGPORT => $node->port, PGDATABASE => 'postgres', PGUSER => 'app');

sub masked
{
	my ($text) = @_;
	$text =~ s/\d{4}-\d\d-\d\d/YYYY-MM-DD/g;
	$text =~ s/\d\d:\d\d/hh:mm/g;
	$text =~ s/\b(?:\d+ h \d+ min|\d+ min \d+ s|[\d.]+ m?s)\b/n s/g;
	$text =~ s/\d{16}/token/g;
	return $text =~ s/ +/ /gr;
}

# leasectl fits a table to the terminal. Each width leaves room, so that a longer duration drops no column.
sub prints_as_shown
{
	my ($page, $command, $width) = @_;
	my ($shown) = text_of($page) =~ /^```text\n\$ \Q$command\E\n(.*?)^```$/ms or die "$page does not show $command";
	local @ENV{ keys %as_app } = values %as_app;
	IPC::Run::run([ 'sh', '-c', "stty cols $width; $command" ], '<pty<', \'', '>pty>', \my $printed);
	return is(masked($printed =~ s/\r//gr), masked($shown), "$page shows the output of $command");
}

# A leader that has renewed its lease, and a node that waits
$node->safe_psql('postgres', q{SET ROLE app; SELECT lease_try('leader', 'node-a', '1 h'); SELECT lease_renew('leader', 'node-a', '1 h')});
my $follower = Lease::Ctl::start($node, qw(run leader --wait forever true), \%as_app);
$node->poll_query_until('postgres', 'SELECT waiters = 1 FROM leases') or die $follower->err;
prints_as_shown('doc/leaders.md', 'leasectl ls', 130);
$follower->signal('TERM');
$follower->status;

# The first machine fails, and the second one succeeds. The day begins 12 hours ago, so that both have the same key.
my $start = $node->safe_psql('postgres', q{SELECT to_char(now() - interval '12 h', 'HH24:00')});
for my $status (3, 0)
{
	Lease::Ctl::run($node, qw(run nightly-report --once-per 1d --zone Europe/Berlin --attempts 3 --start), $start, 'sh', '-c', "exit $status", \%as_app);
}
# All runs come from this machine, so the test renames it.
$node->safe_psql('postgres', q{UPDATE dist_lock_run SET owner = regexp_replace(owner, '^[^:]*', 'web-' || attempt)});
prints_as_shown('doc/jobs.md', 'leasectl runs nightly-report', 110);

$node->stop;
done_testing();
