# The library in clients/python: the examples of its README, and its tests.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients;
use Lease::Node;
use Lease::Pages;
use PostgreSQL::Test::Utils;
use Test::More;

plan skip_all => 'psycopg, psycopg2 or asyncpg cannot be had here' if !Lease::Clients::works($Lease::Clients::python, '-c', 'import asyncpg, psycopg, psycopg2');

my $node = Lease::Node::make('python');
$node->safe_psql('postgres', 'CREATE DATABASE jobs');
$node->safe_psql('jobs', 'CREATE EXTENSION lease');
local @ENV{qw(PGHOST PGPORT PGUSER)} = ($node->host, $node->port, scalar getpwuid $>);
chdir "$FindBin::Bin/../../clients/python" or die $!;
my ($out, $report) = run_command([ $Lease::Clients::python, '-W', 'error', '-m', 'unittest', 'discover', '--buffer', '-v', 'tests' ]);
my %results = $report =~ /^(test_\w+) .*?\.\.\. (\w+)$/mg;
is($results{$_}, 'ok', $_ =~ tr/_/ /r) for sort keys %results;
like($report, qr/^OK$/m, 'all have run') or diag($report);
like(text_of('clients/python/README.md'), qr/\Q$_\E/, "the project's README has one of these examples") for examples('README.md', 'Client libraries', 'python');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
