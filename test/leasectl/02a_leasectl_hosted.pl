# leasectl on servers that cannot load the extension. A script has created the functions there, and search_path leads to
# them.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Lease::Unlocked;
use Test::More;

my $node = Lease::Node::make('hosted');
my $schema = q{"Odd 'n' ""schema"};

sub leasectl { return Lease::Ctl::run($node, @_, { PGDATABASE => 'hosted' }) }
sub sql { return $node->safe_psql('hosted', $_[0]) }

$node->safe_psql('postgres', 'CREATE DATABASE hosted');
Lease::Unlocked::create($node, 'hosted', $schema);
my ($status, $out, $err) = leasectl('run', 'job', 'true');
is($status, 69, 'no function in search_path: status 69');
like($err, qr/the extension lease is not installed in database "hosted": run CREATE EXTENSION lease, or lease-hosted-plain.sql on managed PostgreSQL$/, 'with the reason');

sql(qq{ALTER DATABASE hosted SET search_path = other, $schema});
is_deeply([ leasectl('run', 'job', 'sh', '-c', 'echo "$LEASE_TOKEN"') ], [ 0, "1\n", '' ], 'a function in search_path: run takes the lease');
is(sql(qq{SELECT token, owner FROM $schema.dist_lock}), '1|', 'and releases it');

# An older script may lack a function or view.
for my $case ([ 'no function lease_acquire', 'run', 'job', '--wait', '1s', 'true' ], [ 'no function lease_reopen', 'reopen', 'job' ], [ 'no view lease_waiters', 'waiters' ])
{
	my ($missing, @args) = @$case;
	($status, $out, $err) = leasectl(@args);
	is("$status$out", 69, "$missing: status 69");
	is($err, qq{leasectl: schema "Odd 'n' ""schema" has $missing: run the current lease-hosted-plain.sql\n}, 'with one line');
}

# A missing privilege.
sql(qq{CREATE ROLE stranger LOGIN; GRANT USAGE ON SCHEMA $schema TO stranger; REVOKE EXECUTE ON FUNCTION $schema.lease_try FROM PUBLIC});
like((leasectl('run', 'job', '-U', 'stranger', 'true'))[2], qr/: GRANT EXECUTE ON ROUTINE "Odd 'n' ""schema"\.lease_try TO stranger$/m, 'the GRANT that helps');

# The extension has precedence.
sql('CREATE SCHEMA lease; CREATE EXTENSION lease SCHEMA lease');
is((leasectl('run', 'both', '--wait', '1s', 'true'))[0], 0, 'with the extension, run');
is(sql('SELECT name, last_end FROM lease.leases'), 'both|released', 'uses its functions');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
