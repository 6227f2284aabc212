# The hosted script evicts with its owner's privileges. It warns if they do not suffice, and lends them to nobody for
# a session that has not fenced the expired lease. server/fence/039_eviction.pl tests the rule itself.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clock;
use Lease::Node;
use Lease::Session;
use Test::More;

local $ENV{HOSTED} = 1;
my $clock = Lease::Clock->new;
my $node = $clock->make_node('eviction');
my $admin = Lease::Session->connect($node);
$admin->must('CREATE ROLE app LOGIN; CREATE ROLE other LOGIN');
my $rival = Lease::Session->connect($node, user => 'other');

# Returns a session that idles behind the fence of a new lease.
sub fenced
{
	my ($name, $ttl, @settings) = @_;
	my $session = Lease::Session->connect($node, user => 'app', @settings);
	my $token = $session->must("CALL lease_acquire('$name', 'old', '$ttl')");
	$session->must("BEGIN; SELECT lease_fence('$name', $token)");
	return $session;
}

sub silent
{
	my ($name, @settings) = @_;
	my $session = fenced($name, '1 min', @settings);
	$clock->advance(61);
	return $session;
}

sub tries { my ($name) = @_; return $rival->must("SELECT lease_try('$name', 'new', '1 h')") }
sub notices { return @{ $rival->answer->{notices} } }
sub warning { my ($name) = @_; return qq{WARNING: an open fence blocks expired lease "$name"} }

sub is_refused_with_warning
{
	my ($name, $title, @settings) = @_;
	my $session = silent($name, @settings);
	return is_deeply([ tries($name), notices(), $session->query('COMMIT') ], [ 'f', warning($name), '' ], "$title: the refusal warns");
}

sub is_evicted
{
	my ($name, $title) = @_;
	my $session = silent($name);
	return is_deeply([ tries($name), notices(), $session->query('COMMIT') ], [ 't', '57P01' ], "$title: the session is terminated");
}

is_refused_with_warning('unseen', 'without privileges');

# Each tenure causes one warning per session in 30 s, whichever calls find it blocked.
my @frozen = map { fenced($_, '1 min') } qw(first second);
$clock->advance(61);
for my $call (
	q{SELECT lease_try('first', 'new', '1 h'), lease_try_all('{second}', 'new', '1 h')},
	q{SELECT lease_poll('first', 'new', '1 h'), lease_poll_all('{second}', 'new', '1 h')})
{
	is_deeply([ map { $rival->must($call); notices() } 1 .. 10 ], [ warning('first'), warning('second') ], "ten times $call");
	$clock->advance(30);
}
$rival->must(q{CALL lease_acquire('first', 'new', '1 h', '300 ms')});
is_deeply([ notices() ], [ warning('first') ], 'a blocking waiter warns once');

# The hint's command is the remedy.
$node->psql('postgres', q{SELECT lease_try('second', 'new', '1 h')}, stderr => \my $message);
like($message, qr/DETAIL:  Role "tenant", .* cannot see or terminate process $frozen[1]{pid}\./, 'the warning names the owner and the process');
$admin->must($message =~ /(GRANT .*)\./ ? $1 : BAIL_OUT('the warning has no GRANT'));
is_evicted('granted', 'after the GRANT of the hint');
is_refused_with_warning('superuser', 'the session of a superuser', user => $admin->must('SELECT current_user'));

$admin->must('REVOKE EXECUTE ON FUNCTION pg_terminate_backend FROM PUBLIC');
is_refused_with_warning('revoked', 'without EXECUTE on pg_terminate_backend');
$admin->must('GRANT EXECUTE ON FUNCTION pg_terminate_backend TO PUBLIC; REVOKE pg_signal_backend FROM tenant');
is_refused_with_warning('only seen', 'with only pg_read_all_stats');
$admin->must('REVOKE pg_read_all_stats FROM tenant; GRANT pg_signal_backend TO tenant');
is_refused_with_warning('only signalled', 'with only pg_signal_backend');
$admin->must('REVOKE pg_signal_backend FROM tenant; GRANT app TO tenant');
is_evicted('member', q{with the privileges of the application's role});

my $session = silent('snapshot');
is($rival->must(q{BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT lease_try('snapshot', 'new', '1 h'); COMMIT}) . $session->query('COMMIT'),
	'f', 'an attempt under REPEATABLE READ terminates nobody');

is($rival->query($_), '42501', "refused: $_") for q{SELECT lease_internal.evict_silent_fences('first')},
  "SELECT lease_internal.terminate_silent('first', 1, '{$session->{pid}}', now())";

$rival->must(q{SELECT lease_try('same key', 'new', '1 us')});
my $key = $admin->must(q{SET search_path = lease_internal; SELECT gate_key('same key')});
$session->must("BEGIN; SELECT pg_advisory_xact_lock_shared($key)");
$clock->advance(61);
is(tries('same key') . $session->query('COMMIT'), 'f', q{an application's advisory lock with the key of a gate is not a fence});

# A real collision would take too long to find, so two names get the same key.
$admin->must(q{CREATE OR REPLACE FUNCTION lease_internal.gate_key(lease_name text) RETURNS bigint LANGUAGE sql STABLE
	AS $$ SELECT (19525::bigint << 48) + ascii(lease_name) $$});
$rival->must(q{SELECT lease_try('twin of the rival', 'new', '1 us')});
$session = fenced('twin of the holder', '1 h');
$clock->advance(61);
is(tries('twin of the rival') . $session->query('COMMIT'), 'f', 'an expired lease does not end the fence of a lease that shares its gate');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
