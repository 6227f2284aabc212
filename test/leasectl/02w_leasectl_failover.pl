# leasectl after a promotion: a list of hosts leads to the new primary.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $grace = '1 s';
my $first = Lease::Node::make('first', streaming => 1, max_connections => 50, 'lease.failover_grace' => $grace);
$first->safe_psql('postgres', "CALL lease_internal.configure('failover_grace', '$grace')") if $ENV{HOSTED};
$first->safe_psql('postgres', 'CREATE ROLE reader LOGIN; ALTER ROLE reader SET default_transaction_read_only = on');
my $next = Lease::Node::standby_of($first, 'next');
my $dir = $first->basedir;
my %both = (PGHOST => join(',', map { $_->host } $first, $next), PGPORT => join(',', map { $_->port } $first, $next));
my $hosts = "host=$both{PGHOST} port=$both{PGPORT}";

# Returns status, output and messages in one text. Unless the arguments say otherwise, it connects to the first server.
sub leasectl { my (@args) = @_; return join '|', Lease::Ctl::run($first, @args) }

subtest 'a switchover' => sub {
	my $job = Lease::Ctl::start($first, qw(run job --ttl 20s --once k), Lease::Ctl::until_file("$dir/end"), \%both);
	$job->prints(qr/^on$/) or die $job->err;
	$first->stop;
	$first->enable_streaming($next);
	$first->start;
	like(leasectl('ls', \%both), qr/^0\|.*^job +held/ms, 'without a primary, ls reads a standby');
	like(leasectl(qw(run other true), \%both), qr/^69\|\|.*read-only transaction; no host is the primary: .*session is read-only/, 'and run fails');
	like(leasectl(qw(run job true), \%both), qr/^69\|\|.*read-only transaction/, 'even if the standby shows a holder');
	my $list = Lease::Ctl::start($first, qw(waiters --watch 100ms), \%both);
	$list->prints(qr/^NAME/) or die $list->err;
	$next->promote;
	my $promoted = $next->safe_psql('postgres', 'SELECT now()');
	Lease::Ctl::wait_for(sub { $job->ends(0) || $next->safe_psql('postgres', "SELECT renewed_at > '$promoted' FROM leases") eq 't' });
	my $waiter = Lease::Ctl::start($next, qw(run job --wait forever true));
	ok($list->prints(qr/^job +acquire/m), '--watch moves from a standby to the new primary');
	$_->signal('TERM') for $list, $waiter;
	$_->status for $list, $waiter;
	append_to_file("$dir/end", '');
	is($job->status, 0, 'a running job survives') or diag($job->err);
	is($next->safe_psql('postgres', 'SELECT state FROM lease_runs'), 'succeeded', 'and is recorded on the new primary');
	Lease::Node::await_grants($next);
};

subtest 'the first of two hosts is a standby' => sub {
	append_to_file("$dir/services", "[both]\n" . $hosts =~ tr/ /\n/r . "\n[any]\n" . $hosts =~ tr/ /\n/r . "\ntarget_session_attrs=any\n");
	local $ENV{PGSERVICEFILE} = "$dir/services";
	my $url = 'postgresql://' . join(',', map { $_->host =~ s{/}{%2F}gr . ':' . $_->port } $first, $next) . '/postgres';
	my @tell = (qw(-- sh -c), 'echo "${PGTARGETSESSIONATTRS-unset}"');
	my %lists = (
		variables => [ \%both ],
		options => [ '-h', $both{PGHOST}, '-p', $both{PGPORT} ],
		string => [ '-d', $hosts ],
		URL => [ '-d', $url ],
		service => [qw(-d service=both)],
		PGSERVICE => [ { PGSERVICE => 'both' } ]);
	my $run = sub { my (@options) = @_; return leasectl(qw(run new), grep({ !ref } @options), @tell, grep { ref } @options) };
	is($run->(@{ $lists{$_} }), "0|unset\n|", "$_: run finds the primary, and its command inherits nothing") for sort keys %lists;

	my %choices = (variable => [ +{ %both, PGTARGETSESSIONATTRS => 'any' } ], string => [ '-d', "$hosts target_session_attrs=any" ], service => [qw(-d service=any)]);
	like($run->(@{ $choices{$_} }), qr/^69\|\|.*cannot execute .* in a read-only transaction/, "$_: the user's choice stays") for sort keys %choices;
	like($run->(), qr/^69\|\|.*cannot execute .* in a read-only transaction/, 'a single standby gives its usual error');

	$next->safe_psql('postgres', q{SELECT lease_try(n, 'me', '1 h') FROM unnest('{a,b,c,d}'::text[]) AS n; SELECT lease_release('d', 'me', '1 h')});
	my $waiter = Lease::Ctl::start($next, qw(run a --wait forever true));
	ok(Lease::Ctl::wait_for(sub { leasectl('waiters', \%both) =~ /^a +acquire/m }), "waiters lists the primary's sessions");
	my $watch = Lease::Ctl::start($first, qw(watch a --exec), $tell[-1], \%both);
	ok($watch->prints(qr/ held .*\nunset\n/), 'watch finds the primary, and its command inherits nothing');
	$_->signal('TERM') for $watch, $waiter;
	$_->status for $watch, $waiter;
	like(leasectl(split(' '), \%both), qr/^0\|/, "$_ finds the primary")
	  for 'break a', 'hand-over b me --to you', 'release-all me', 'reopen d', 'forget job', 'purge --older-than 1d';

	like(leasectl($_), qr/^0\|NAME/, "$_ works on a single standby") for qw(ls runs waiters);
	like(leasectl('doctor'), qr/^[01]\|.*^ok +extension/ms, 'so does doctor');
	like(leasectl(qw(ls -U reader), \%both), qr/^0\|NAME/, 'ls works for a role that may not write');
};

Lease::Node::unhurt($next);
$_->stop for $first, $next;
done_testing();
