# ALTER SEQUENCE neither hides a later crash nor sets the tokens back.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('altered');

sub crash { $node->stop('immediate'); $node->start; return }

# A session with this setting sees a recovery period that outlasts the test.
sub with_grace { my ($sql) = @_; return $node->safe_psql('postgres', "SET lease.recovery_grace = '1 h'; $sql") }
sub try_new_lease { return with_grace(q{SELECT lease_try(gen_random_uuid()::text, 'me', '1 h')}) }
sub period_end { return with_grace('SELECT lease_recovery_end()') }

sub next_token
{
	my ($database) = @_;
	return $node->safe_psql($database // 'postgres',
		q{SELECT lease_token(n, 'me') FROM CAST(gen_random_uuid() AS text) AS n WHERE lease_try(n, 'me', '1 h')});
}

sub end_period
{
	$node->safe_psql('postgres', 'ALTER SEQUENCE dist_lock_grace RESTART');
	return next_token() || die 'the period has not ended';
}

for my $changes (['AS bigint'], [ 'SET LOGGED', 'SET UNLOGGED' ])
{
	my $alter = join '', map { "ALTER SEQUENCE dist_lock_recovery $_;" } @$changes;
	subtest "@$changes" => sub {
		$node->safe_psql('postgres', $alter);
		end_period();
		$node->restart;
		is(try_new_lease(), 't', 'a clean restart starts no period');
		crash();
		is(try_new_lease(), 'f', 'a crash starts one');

		$node->safe_psql('postgres', $alter);
		is(try_new_lease(), 'f', 'ALTER SEQUENCE does not end the period');
		my $end = period_end();
		my $logged = -s $node->logfile;
		try_new_lease();
		$node->restart;
		is(try_new_lease(), 'f', 'nor does a clean restart');
		is(period_end(), $end, 'the period does not start over');
		unlike(slurp_file($node->logfile, $logged), qr/granted again at/, 'no further recovery is logged');
		crash();
		isnt(period_end(), $end, 'another crash starts it over');
		end_period();
	};
}

# The manual's remedy after a switch to a copy of the database.
$node->safe_psql('template1', 'CREATE DATABASE copy TEMPLATE postgres');
my $issued = next_token();
$node->safe_psql('copy', slurp_file("$FindBin::Bin/../../../examples/failover/advance.sql"));
cmp_ok(next_token('copy'), '>', $issued, 'advance.sql moves the tokens of a copy past those of the original');

$node->safe_psql('postgres', 'ALTER SEQUENCE dist_lock_token RESTART WITH 8000000000000000');
$node->restart;
is(next_token(), '8000000000000000', 'a restarted token sequence stays ahead of the clock after a clean restart');
$node->safe_psql('postgres', 'ALTER SEQUENCE dist_lock_token RESTART WITH 9000000000000000');
crash();
cmp_ok(next_token(), '>=', 9000000000000000, 'and after a crash');

my $clock = $node->safe_psql('postgres', 'ALTER SEQUENCE dist_lock_token RESTART; SELECT (extract(epoch FROM now()) * 1e6)::bigint');
$node->restart;
cmp_ok(next_token(), '>', $clock, 'one that is behind the clock catches up');

Lease::Node::unhurt($node);
done_testing();
