# A call that waits for a lock on dist_lock starts its TTL after that wait, in the extension and the hosted script.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use Lease::Queue;
use Test::More;

my $node = Lease::Node::make('table_lock');
$node->safe_psql('postgres', 'CREATE DATABASE hosted');
Lease::Hosted::install($node, 'hosted');

my $try = q{SELECT lease_try('job', 'me', '1 h')};
my %states = (
	new => 'SELECT',
	released => "$try, lease_release('job', 'me')",
	expired => q{SELECT lease_try('job', 'rival', '1 us')},
	held => $try);
my @acquisitions = (
	$try,
	q{SELECT lease_try_any('{job}', 'me', '1 h')},
	q{SELECT lease_try_all('{job}', 'me', '1 h')},
	q{CALL lease_acquire('job', 'me', '1 h')},
	q{CALL lease_acquire_all('{job}', 'me', '1 h')});
my @calls_of_holder = (
	q{SELECT lease_renew('job', 'me', '1 h')},
	q{SELECT lease_renew_all('{job}', 'me', '1 h')},
	q{SELECT lease_renew_each('{job}', '{me}', '{1 h}', '{NULL}')},
	q{SELECT lease_hand_over('job', 'me', 'next')});

for my $database (qw(postgres hosted))
{
	my ($caller, $locker, $look) = map { Lease::Session->connect($node, database => $database) } 1 .. 3;
	for my $state (sort keys %states)
	{
		for my $call (@acquisitions, $state eq 'held' ? @calls_of_holder : ())
		{
			$caller->must($_) for q{SELECT lease_break('job'), lease_purge('0')}, $states{$state};
			$locker->must('BEGIN; LOCK dist_lock IN SHARE MODE');
			waiting($look, $caller, $call);
			my $unlocked = $locker->must('SELECT clock_timestamp(); COMMIT');
			$caller->answer;
			is($look->must("SELECT expiry - interval '1 h' > '$unlocked' FROM dist_lock"), 't', "$database, $state: $call");
		}
	}
	$locker->must('BEGIN; LOCK dist_lock IN SHARE MODE');
	is($caller->query(q{SELECT lease_try('job', 'rival', '1 h')}), 'f', "$database: a failed attempt does not wait for that lock");
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
