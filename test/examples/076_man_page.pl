# Runs the commands under EXAMPLES in the manual page of leasectl, which it reads from that page.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Sys::Hostname;
use Test::More;

my ($section) = text_of('doc/leasectl.1.scd') =~ /^# EXAMPLES$(.*?)^# /ms;
my ($crontab, $migration, $leader, @untested) = $section =~ /^```\n(.*?)^```$/msg;
is_deeply(\@untested, [], 'the page has no other examples');

my $node = Lease::Node::make('man_page');
my $dir = PostgreSQL::Test::Utils::tempdir();

# Runs a command line in $dir. Returns its exit status and all that it prints.
sub shell
{
	my ($line, %env) = @_;
	my $shell = Lease::Ctl::start_program($node, '/bin/sh', '-c', "cd '$dir' && $line", \%env);
	return [ $shell->status, $shell->out . $shell->err ];
}

# $dir stands for /usr/local/bin, which is not in cron's default PATH.
symlink Lease::Ctl::path(), "$dir/leasectl" or die $!;
write_executable("$dir/report", "#!/bin/sh\necho reported\n");
$crontab =~ s{/usr/local/bin}{$dir}g;
my ($job) = $crontab =~ /^(?:\S+ ){5}(.*)$/m;
is_deeply(shell($job, PATH => '/usr/bin:/bin', $crontab =~ /^(\w+)=(.*)$/mg), [ 0, "reported\n" ], "the crontab's job runs with cron's PATH");

write_executable("$dir/migrate", "#!/bin/sh\necho migrated\n");
is_deeply(shell($migration), [ 0, "migrated\n" ], 'the first node runs the migration');
is_deeply(shell($migration), [ 0, '' ], 'the second node skips it');

write_executable("$dir/lead", qq{#!/bin/sh\npsql -XAtc "SELECT note FROM leases WHERE name = 'leader' AND state = 'held'"\n});
is_deeply(shell($leader), [ 0, hostname() . ":8080\n" ], 'the leader publishes its address');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
