# "Convert an existing cron line" in doc/jobs.md: its script is retried after a failed dump, and harms no earlier backup.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Examples;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('cron_line');
my $dir = PostgreSQL::Test::Utils::tempdir();
my $backups = "$dir/backups";
mkdir $backups or die $!;
sub runs { return $node->safe_psql('postgres', q{SELECT string_agg(state, ' ' ORDER BY token) FROM lease_runs}) }
sub backups { return scalar qx(gzip -dc $backups/app-*.sql.gz) }

# The addresses on the page become this server, and a monitor that is down.
my $script = examples('nightly/backup.sh');
is($script =~ s{/srv/backups}{$backups}, 1, 'the script names its folder');
is($script =~ s/app-db\.example\.org/${\$node->host}/, 1, 'and its server');
is($script =~ s{^curl .* (?=\|\|)}{false }m, 1, 'and may fail to reach its monitor');
append_to_file("$dir/backup.sh", $script);
chmod 0755, "$dir/backup.sh" or die $!;
sub machine { my ($key) = @_; return (Lease::Ctl::run($node, qw(run backup --attempts 3 --once), $key, '--', "$dir/backup.sh"))[0] }

$node->safe_psql('postgres', 'CREATE DATABASE app');
$node->safe_psql('app', 'CREATE TABLE orders ()');
is(machine('first'), 0, 'the first machine succeeds, although the monitor is down');
my $good = backups();
like($good, qr/CREATE TABLE public\.orders/, "it dumps the job's database, and not the one with the leases");
is(machine('first'), 0, 'the second machine skips the job');
is(backups(), $good, 'it leaves the backup alone');

$node->safe_psql('app', 'CREATE TABLE invoices ()');
$node->safe_psql('postgres', 'ALTER DATABASE app ALLOW_CONNECTIONS false');
is(machine('second'), 1, 'a failed dump fails the attempt, although gzip succeeds');
is(backups(), $good, 'it leaves the last good backup alone');

$node->safe_psql('postgres', 'ALTER DATABASE app ALLOW_CONNECTIONS true');
is(machine('second'), 0, 'another machine retries it');
like(backups(), qr/CREATE TABLE public\.invoices/, 'and writes the new backup');
is(runs(), 'succeeded failed succeeded', 'each attempt is recorded with its outcome');

Lease::Node::unhurt($node);
$node->stop;
done_testing();
