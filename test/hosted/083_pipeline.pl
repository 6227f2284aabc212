# The statements of a pipeline share one transaction without BEGIN. In both forms, its fence outlasts a waiting call.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Queue qw(eventually);
use Lease::Session;
use Test::More;

my %waits = (
	lease_acquire => q{CALL lease_acquire('other', 'a', '1 us')},
	lease_acquire_all => q{CALL lease_acquire_all('{other}', 'a', '1 us')},
	lease_watch => q{CALL lease_watch('other', lease_token('other', 'b'))});

my $node = Lease::Node::with_both_forms('pipeline');
for my $form (qw(extension hosted))
{
	my ($holder, $rival) = map { Lease::Session->connect($node, database => $form) } 1, 2;
	$holder->must('CREATE TABLE work (name text)');
	for my $name (sort keys %waits)
	{
		my $token = $holder->must("CALL lease_acquire('$name', 'a', '1 h')");
		$rival->must(q{CALL lease_acquire('other', 'b', '1 h')});
		$holder->send_pipeline(["SELECT lease_fence('$name', $token)"], [ $waits{$name} ], ["INSERT INTO work VALUES ('$name')"]);
		eventually($rival, "SELECT wait_event_type IN ('Timeout', 'Extension') FROM pg_stat_activity WHERE pid = $holder->{pid}")
		  or BAIL_OUT("$name does not wait");

		$rival->must("SELECT lease_renew('$name', 'a', '1 us')");
		my $take_over = "SELECT lease_try('$name', 'b', '1 h')";
		is($rival->must($take_over), 'f', "$form: the fence keeps a rival from the expired lease while $name waits");
		$rival->must(q{SELECT lease_release('other', 'b')});
		is($holder->answer->{state}, '', "$form: the pipeline commits after $name");
		is($rival->must("$take_over FROM work WHERE name = '$name'"), 't', "$form: the rival then acquires the lease, and sees the write");
	}
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
