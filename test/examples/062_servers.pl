# Leases are spread by name over two servers, as in doc/operations.md.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Examples;
use PostgreSQL::Test::Utils;
use Test::More;

my %node = map { $_ => Lease::Node::make($_) } 'locks-1', 'locks-2';
my $services = PostgreSQL::Test::Utils::tempdir() . '/services';
for my $name (sort keys %node)
{
	append_to_file($services, "[$name]\nhost=" . $node{$name}->host . "\nport=" . $node{$name}->port . "\ndbname=postgres\n");
}
$ENV{PGSERVICEFILE} = $services;
delete @ENV{qw(PGHOST PGPORT PGDATABASE)};

my ($recipe) = examples('operations/several-servers.sh');
my ($hash, $run) = $recipe =~ /^(.*^}\n)(.*)$/ms or die 'the recipe is a function and a line that calls it';
my @names = map { "job $_" } 1 .. 60;

# Returns the server of each name, according to this shell function.
sub servers_of
{
	my ($function, $locale, @of) = @_;
	local $ENV{LC_ALL} = $locale;
	my ($out) = run_command([ 'sh', '-c', "$function\nfor name; do server_of \"\$name\"; done", 'sh', @of ]);
	return split /\n/, $out;
}

my @servers = servers_of($hash, 'C', @names);
is(scalar @servers, scalar @names, 'each name has one server');
my $first = grep { $_ eq 'locks-1' } @servers;
cmp_ok($first, '>', 15, 'about half of them the first one');
cmp_ok($first, '<', 45, 'and half the other');
is_deeply([ servers_of($hash, 'C.UTF-8', @names) ], \@servers, 'the same on each node, with any locale');
is((servers_of($hash, 'C', 'report'))[0], 'locks-2', 'on every day, too');
like((servers_of($hash, 'C', q{a'b "c" $d *}))[0], qr/^locks-[12]$/, 'a name may be anything');

my @more = servers_of($hash =~ s/locks-2/locks-2 locks-3/r, 'C', @names);
my @moved = grep { $more[$_] ne $servers[$_] } 0 .. $#names;
is_deeply([ grep { $more[$_] ne 'locks-3' } @moved ], [], 'one server more takes names over, and moves no other');
cmp_ok(scalar @moved, '<', 32, 'about a third of them');
cmp_ok(scalar @moved, '>', 8, 'and not fewer');

# Runs the printed line on two nodes at a time. One of them runs the job, and one server has the lease.
my $dir = PostgreSQL::Test::Utils::tempdir();
append_to_file("$dir/report", "#!/bin/sh\necho ran >>ran\nuntil [ -e end ]; do sleep 0.05; done\n");
chmod 0755, "$dir/report" or die $!;
my @line = ('sh', '-c', "cd '$dir' && $hash$run");
my $one = IPC::Run::start(\@line, '>', \my $out, '2>', \my $err);
$node{'locks-2'}->poll_query_until('postgres', q{SELECT state = 'held' FROM leases WHERE name = 'report'}) or die;
is(system(@line) >> 8, 75, 'another node does not get it');
append_to_file("$dir/end", '');
ok($one->finish, 'the first one ends well') or diag($err);
is(slurp_file("$dir/ran"), "ran\n", 'it ran once');
is($node{'locks-1'}->safe_psql('postgres', 'SELECT count(*) FROM leases'), 0, 'the other server knows nothing of it');

Lease::Node::unhurt($_), $_->stop for values %node;
done_testing();
