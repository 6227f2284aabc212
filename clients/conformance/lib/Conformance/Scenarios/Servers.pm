# Scenarios about the version and the schema of the extension.
package Conformance::Scenarios::Servers;

use strict;
use warnings;

my %scenarios = (
	60 => [ 'servers of version 1.0 and 1.1 renew beside a locked row, and refuse runs', 16, sub {
		my ($s) = @_;
		for my $version ('1.0', '1.1')
		{
			$s->sql("DROP EXTENSION lease CASCADE; CREATE EXTENSION lease VERSION '$version'");
			my $jobs = $s->jobs;
			$jobs->runs('error.*', 'run', once => 'key');
			$jobs->hold('fenced', keep => 1);
			$jobs->hold($_, ttl => 15) for qw(locked job);
			my $lock = $s->begin(q{SELECT FROM dist_lock WHERE name = 'locked' FOR UPDATE; SELECT lease_fence(name, token) FROM leases WHERE name = 'fenced'});
			$s->await_renewal('job');
			$jobs->finish('fenced');
			$lock->must('COMMIT');
			$jobs->finish(qw(locked job));
			$s->wait_until(sub { $s->held == 0 }, 'all are released');
			$s->kill_probes;
		}
	}, load => 0.25, needs_extension => 1 ],
	97 => [ 'on servers of version 1.0 and 1.1, a locked row costs only its lease, and runs begin with the update', 18, sub {
		my ($s) = @_;
		for my $version ('1.0', '1.1')
		{
			$s->sql("DROP EXTENSION lease CASCADE; CREATE EXTENSION lease VERSION '$version'");
			my $jobs = $s->jobs;
			$jobs->hold('fenced');
			$jobs->order(fence => 'fenced');
			$jobs->finish('fenced');
			$s->expect_is($s->held, 1, 'leases that are held before the commit');
			$jobs->run('next', name => 'fenced', ttl => 9, wait => 150);
			$jobs->order(commit => 'fenced');
			$jobs->latest(held => 'next');

			$jobs->hold('locked', ttl => 9);
			my $lock = $s->begin(q{SELECT FROM dist_lock WHERE name = 'locked' FOR UPDATE});
			$jobs->latest(told => 'locked');
			$lock->must('COMMIT');
			$jobs->order(return => 'locked');
			$jobs->ends('lost', 'locked');
			$jobs->says('it could not be renewed: check for a lock on its row, or a TTL above lease.max_ttl') if $s->{language}{names_locks};
			$jobs->finish('next');
			$s->expect_is($s->sql(q{SELECT takeovers FROM leases WHERE name = 'fenced'}), 0, 'tenures that have expired');

			$jobs->runs('error.*', 'refused', once => 'key', wait => 150);
			$s->expect(scalar $jobs->messages_like('need (?:version|lease) 1\.2'), 'the error names the version');
			$jobs->says('need lease 1.2 or later in the database: run ALTER EXTENSION lease UPDATE, or the current lease-hosted-plain.sql');
			$s->sql('ALTER EXTENSION lease UPDATE');
			$jobs->runs('done', 'updated', once => 'key');
			$s->kill_probes;
		}
	}, load => 0.25, needs_extension => 1, since => 1.2, libraries => 1.4 ],
	98 => [ 'the functions are found again after a move to another schema', 2, sub {
		my ($s) = @_;
		my $jobs = $s->jobs;
		$jobs->runs('done', 'first');
		$s->sql('DROP SCHEMA IF EXISTS public, lease_internal CASCADE; CREATE SCHEMA public; CREATE SCHEMA other; CREATE EXTENSION lease SCHEMA other');
		$jobs->runs('error 42883', 'without_function');
		$jobs->runs('done', 'moved');
		$s->sql('DROP SCHEMA other CASCADE; CREATE EXTENSION lease SCHEMA public');
		$jobs->runs('error 3F000', 'without_schema');
		$jobs->runs('done', 'back');
	}, load => 0.5, libraries => 1.4 ],
);

sub scenarios { return %scenarios }

1;
