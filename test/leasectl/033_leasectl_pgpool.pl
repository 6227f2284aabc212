# leasectl behind a list of two Pgpools. Each reports the state of its first backend, which is the standby here, although
# it sends writes to the primary.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use PostgreSQL::Test::Utils;
use Test::More;

plan skip_all => 'pgpool is not installed' if !grep { -x "$_/pgpool" } split /:/, $ENV{PATH};
my $primary = Lease::Node::make('primary', streaming => 1, max_connections => 30);
my $standby = Lease::Node::standby_of($primary, 'standby');
my $host = $primary->host;
my @pgpools;

# Pgpool starts its own session, so it would outlive a test that dies.
END
{
	local $? = $?;
	$_->signal('INT') for grep { !$_->ends(0) } @pgpools;
	$_->status for @pgpools;
}

# Returns its port.
sub start_pgpool
{
	my @backends = map { $_->port } $standby, $primary;
	my ($port, $admin_port) = map { PostgreSQL::Test::Cluster::get_free_port() } 1, 2;
	my $dir = PostgreSQL::Test::Utils::tempdir();
	my $user = getpwuid $>;
	append_to_file("$dir/pcp.conf", '');
	append_to_file("$dir/pgpool.conf", <<"SETTINGS" . join '', map { "backend_hostname$_ = '$host'\nbackend_port$_ = $backends[$_]\nbackend_weight$_ = 1\n" } 0, 1);
backend_clustering_mode = 'streaming_replication'
load_balance_mode = on
num_init_children = 3
sr_check_user = '$user'
pool_passwd = ''
listen_addresses = ''
port = $port
unix_socket_directories = '$host'
socket_dir = '$host' # its name before Pgpool 4.4
pcp_listen_addresses = ''
pcp_port = $admin_port
pcp_socket_dir = '$host'
pid_file_name = '$dir/pid'
logdir = '$dir'
SETTINGS
	push @pgpools, my $pgpool = Lease::Ctl::start_program($primary, qw(pgpool -n -f), "$dir/pgpool.conf", '-F', "$dir/pcp.conf");
	Lease::Ctl::wait_for(sub { $pgpool->err =~ /successfully started/ }) or die $pgpool->err;
	return $port;
}

my %both = (PGHOST => "$host,$host", PGPORT => join ',', start_pgpool(), start_pgpool());
is(join('|', Lease::Ctl::run($primary, qw(run job), split(' '), qw(echo ran), \%both)), "0|ran\n|", "run $_")
  for '', '--once k', '--wait 1min', '--owner me', '--also other', '--note n';

$primary->safe_psql('postgres', q{SELECT lease_try('job', 'other', '1 h')});
my $waiter = Lease::Ctl::start($primary, qw(run job --wait 1min true), \%both);
$primary->poll_query_until('postgres', q{SELECT max(since) < now() - interval '1 s' FROM lease_waiters}) or die $waiter->err;
$primary->safe_psql('postgres', q{SELECT lease_release('job', 'other')});
is($waiter->status . $waiter->err, 0, 'a wait stays on the primary');

my $job = Lease::Ctl::start($primary, qw(run job --ttl 1min), Lease::Ctl::until_file($primary->basedir . '/end'), \%both);
$job->prints(qr/^on$/) or die $job->err;
$pgpools[0]->signal('INT');
ok(Lease::Ctl::wait_for(sub { $job->err =~ /renewed again/ }), 'a holder moves to the second Pgpool') or diag($job->err);
like(join('|', Lease::Ctl::run($primary, qw(break job), \%both)), qr/^0\|/, 'the other commands connect too');
is($job->status, 76, 'and reach the primary');

Lease::Node::unhurt($primary);
$_->stop for $standby, $primary;
done_testing();
