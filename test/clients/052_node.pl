# The library in clients/node: the examples of its README, and its tests.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients qw(password_rules);
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

chdir "$FindBin::Bin/../../clients/node" or die $!;
plan skip_all => '!!! Node.js or pg CANNOT BE HAD HERE' if !Lease::Clients::works('node', '-e', 'require("pg")');

my $node = Lease::Node::make('node', hba_file => password_rules());
$node->safe_psql('postgres', q{CREATE DATABASE jobs; CREATE ROLE app LOGIN; CREATE ROLE secret LOGIN PASSWORD 'right'});
$node->safe_psql('jobs', 'CREATE EXTENSION lease');
local @ENV{qw(PGHOST PGPORT PGUSER)} = ($node->host, $node->port, scalar getpwuid $>);
my ($report) = run_command([ 'node', '--test', '--test-reporter=tap' ]);
is($1, 'ok', $2) while $report =~ /^(ok|not ok) \d+ - (.*)$/mg;
like($report, qr/^# fail 0$/m, 'all have run') or diag($report);

Lease::Node::unhurt($node);
$node->stop;
done_testing();
