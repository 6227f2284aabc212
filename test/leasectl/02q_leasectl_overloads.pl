# A user's routines with the names of lease functions never receive the calls of leasectl.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Test::More;

my $node = Lease::Node::make('overloads');

# The server prefers text for an argument without a type, and integer for a number. Each routine gets an overload for
# each argument that could be mistaken in this way.
$node->safe_psql('postgres', <<'END');
DO $do$
DECLARE
    signature text;
BEGIN
    FOR signature IN
        SELECT format('%s(%s)', proname, array_to_string(types[:i - 1] || other || types[i + 1:], ', '))
        FROM pg_proc, CAST(proargtypes::oid[] AS regtype[]) AS types, generate_subscripts(types, 1) AS i,
             unnest('{text, integer}'::regtype[]) AS other
        WHERE proname LIKE 'lease\_%' AND types[i] NOT IN ('text'::regtype, other)
    LOOP
        EXECUTE format($$CREATE FUNCTION %s RETURNS boolean LANGUAGE plpgsql AS 'BEGIN RAISE ''overload''; END'$$, signature);
    END LOOP;
END $do$;
END

for my $command (
	'run plain true',
	'run noted --note text --keep 1ms true',
	'run first --also second true',
	'run first --also second --wait 1min true',
	'run keyed --once k true',
	'run periodic --once-per 1h true',
	'purge --older-than 1d',
	'purge --prefix order --older-than 1d',
	'doctor --conformance')
{
	my ($status, $out, $err) = Lease::Ctl::run($node, split ' ', $command);
	is($status, 0, $command) or diag($out, $err);
}

my $watch = Lease::Ctl::start($node, 'watch', 'watched');
$watch->prints(qr/free/);
$node->safe_psql('postgres', q{SELECT lease_try('watched', 'holder', interval '1 h')});
ok($watch->prints(qr/holder/), 'watch') or diag($watch->err);
$watch->signal('TERM');
$watch->status;

Lease::Node::unhurt($node);
$node->stop;
done_testing();
