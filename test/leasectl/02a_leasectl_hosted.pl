# leasectl on servers that cannot load the extension. The hosted script has created the functions there.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Hosted;
use Lease::Node;
use Test::More;

my $node = Lease::Node::make('hosted');
my $schema = q{"Odd 'n' ""schema"};

sub leasectl { return Lease::Ctl::run($node, @_, { PGDATABASE => 'hosted' }) }
sub sql { return $node->safe_psql('hosted', $_[0]) }

$node->safe_psql('postgres', 'CREATE DATABASE hosted');
my ($status, $out, $err) = leasectl('run', 'job', 'true');
is($status, 69, 'no function: status 69');
like($err, qr/the extension lease is not installed in database "hosted": run CREATE EXTENSION lease, or lease-hosted-plain.sql on managed PostgreSQL$/, 'with the reason');

sql("CREATE SCHEMA $schema");
is(Lease::Hosted::script($node, 'hosted', 'lease-hosted', '-qc', "SET search_path = $schema", '-c', 'SET client_connection_check_interval = 1000'), '', 'the script installs');
is_deeply([ leasectl('run', 'job', 'true') ], [ 0, '', '' ], 'run takes the lease, although search_path does not lead to it');
is(sql(qq{SELECT state, last_end FROM $schema.leases}), 'free|released', 'and releases it');

# A tool may have dropped a function or view.
sql("DROP PROCEDURE $schema.lease_acquire CASCADE; DROP FUNCTION $schema.lease_reopen; DROP VIEW $schema.lease_waiters CASCADE");
for my $case ([ 'no function lease_acquire', 'run', 'job', '--wait', '1s', 'true' ], [ 'no function lease_reopen', 'reopen', 'job' ], [ 'no view lease_waiters', 'waiters' ])
{
	my ($missing, @args) = @$case;
	($status, $out, $err) = leasectl(@args);
	is("$status$out", 69, "$missing: status 69");
	is($err, qq{leasectl: schema "Odd 'n' ""schema" has $missing: run the current lease-hosted-plain.sql\n}, 'with one line');
}

# A missing privilege.
sql(qq{CREATE ROLE stranger LOGIN; GRANT USAGE ON SCHEMA $schema TO stranger; REVOKE EXECUTE ON FUNCTION $schema.lease_try FROM PUBLIC});
like((leasectl('run', 'job', '-U', 'stranger', 'true'))[2], qr/: CALL lease_internal\.admit\('stranger'\)$/m, 'the statement that helps');

# The extension has precedence over a function in search_path.
sql(qq{DROP SCHEMA lease_internal, $schema CASCADE; CREATE SCHEMA lease; CREATE EXTENSION lease SCHEMA lease;
       CREATE FUNCTION public.lease_try(text, text, interval) RETURNS boolean RETURN false});
is((leasectl('run', 'both', '--wait', '1s', 'true'))[0], 0, 'with the extension, run');
is(sql('SELECT name, last_end FROM lease.leases'), 'both|released', 'uses its functions');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
