# The columns of the table: what surrounds the application, and what the application does there.
package Pools::Surroundings;

use strict;
use warnings;

use Exporter 'import';
use Pools::Cell;

our @EXPORT_OK = qw(%surroundings);

my $size = Pools::Cell::size();
my $crowd = $size + 3;    # requests at once

# Requests fence their writes, some wait for each other, and others only use the pool.
sub orders
{
	my ($cell) = @_;
	$cell->serve(map { ('lease:order' . $_ % 6 . ':60:60 begin fence', 'begin') } 1 .. $crowd) for 1 .. 3;
	return;
}

# More requests wait for leases than the pool has connections, while others use the pool.
sub burst_of_waits
{
	my ($cell) = @_;
	return $cell->wait_for([ map { "awaited$_" } 1 .. $crowd ], 'begin fence', sub { $cell->serve(('begin') x $crowd) for 1 .. 5 });
}

# These two return a function that ends their requests.
sub fill_pool { my ($cell) = @_; return $cell->pause_in(('begin pause') x $size) }
sub lead { my ($cell) = @_; return $cell->pause_in('lease:leader:12:0 pause') }

sub usual_work
{
	my ($cell) = @_;
	orders($cell);
	my $step_down = lead($cell);
	burst_of_waits($cell);
	$cell->await_renewal('leader');
	$step_down->();
	return orders($cell);
}

# The library is first used after the trouble has begun. All connections of the pool are open and idle then.
sub beside_idle_pool
{
	my ($cell, $trouble, @how) = @_;
	$cell->start(@how);
	fill_pool($cell)->();
	$trouble->();
	$cell->serve('lease:first:60:0 begin fence');
	return usual_work($cell);
}

# Gives the pool a new role, as Vault does. Returns a function that drops the old role.
# Some pools take back an old connection that was in use, so that function lets them close their idle ones again.
sub rotate
{
	my ($cell) = @_;
	my $login = 'login:' . $cell->role('second');
	$cell->serve($login);
	return sub {
		$cell->await_releases;
		$cell->serve($login);
		$cell->sql("DROP ROLE $cell->{user}");
	};
}

our %surroundings = (
	full => [ 'requests have all connections of the pool', sub {
		my ($cell) = @_;
		$cell->start;
		my $give_back = fill_pool($cell);
		$cell->serve('lease:first:60:0');
		my $step_down = lead($cell);
		$cell->wait_for(['awaited'], '');
		$cell->await_renewal('leader');
		$step_down->();
		$give_back->();
		$cell->serve(map { "begin lease:inner$_:60:0 fence" } 1 .. $crowd);
		usual_work($cell);
	} ],
	limit => [ "the role's CONNECTION LIMIT is the size of the pool", sub {
		my ($cell) = @_;
		$cell->start(login => "CONNECTION LIMIT $size");
		usual_work($cell);
		my $refused = $cell->logged('too many connections');
		$cell->expect($refused <= 2 * $size, "a few refused logins, not $refused");
	} ],
	roomy => [ 'the CONNECTION LIMIT has room, and a leader needs the whole pool at once', sub {
		my ($cell) = @_;
		$cell->start(login => 'CONNECTION LIMIT ' . 4 * $size);
		orders($cell);
		my $step_down = lead($cell);
		$cell->await_renewal('leader');
		fill_pool($cell)->();
		$step_down->();
		usual_work($cell);
	} ],
	session => [ 'the pool fills a pgbouncer in session mode', sub {
		my ($cell) = @_;
		beside_idle_pool($cell, sub { }, pooler => [ session => $size ]);
	} ],
	transaction => [ 'a pgbouncer in transaction mode', sub {
		my ($cell) = @_;
		$cell->start(pooler => [ transaction => 3 * $size ]);
		usual_work($cell);
	} ],
	rotated => [ 'the pool gets a new role, and the old one is dropped', sub {
		my ($cell) = @_;
		$cell->start;
		usual_work($cell);
		$cell->await_releases;
		my $drop_old_role = rotate($cell);
		orders($cell);
		$drop_old_role->();
		usual_work($cell);
	} ],
	leading => [ 'the pool gets a new role, while a leader has a lease of the old one', sub {
		my ($cell) = @_;
		$cell->start;
		orders($cell);
		my $step_down = lead($cell);
		my $drop_old_role = rotate($cell);
		orders($cell);
		$cell->await_renewal('leader');
		$step_down->();
		$drop_old_role->();
		orders($cell);
	} ],
	slow => [ 'a new login takes 15 s', sub {
		my ($cell) = @_;
		beside_idle_pool($cell, sub { $cell->relay->order('slow_logins 15') }, relay => 1);
	} ],
	refused => [ 'the port refuses new connections', sub {
		my ($cell) = @_;
		beside_idle_pool($cell, sub { $cell->relay->order('refuse') }, relay => 1);
	} ],
	nologin => [ 'the server refuses new logins of the role', sub {
		my ($cell) = @_;
		beside_idle_pool($cell, sub { $cell->sql("ALTER ROLE $cell->{user} NOLOGIN") });
	} ],
);

1;
