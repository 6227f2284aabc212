# Every promotion starts the period of failover_grace, and nothing else does. It is counted from the promotion.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../../harness/lib";

use Lease::Clock;
use Lease::Ctl;
use Lease::Node;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my @forms = qw(extension hosted);
my $node = Lease::Node::with_both_forms('first', streaming => 1, wal_retrieve_retry_interval => '100ms');
my $count = 0;

sub grants
{
	my ($database) = @_;
	return $node->safe_psql($database, sprintf q{SELECT lease_try('job %d', 'me', '1 s')}, ++$count) eq 't';
}

sub set_grace
{
	my ($setting, $value) = @_;
	$node->safe_psql('extension', "ALTER DATABASE extension SET lease.$setting = '$value'");
	$node->safe_psql('hosted', "CALL lease_internal.configure('$setting', '$value')");
	return;
}

# Stops the primary in this mode, and promotes a new standby. Returns a time after the promotion.
sub promote
{
	my ($mode, $before_stop) = @_;
	my $standby = Lease::Node::standby_of($node, 'standby' . ++$count);
	$before_stop->($standby) if $before_stop;
	$node->stop($mode);
	Lease::Node::unhurt($node);
	$node = $standby;
	$node->promote;
	return $node->safe_psql('postgres', 'SELECT now()');
}

sub await_time
{
	my ($time) = @_;
	return $node->poll_query_until('postgres', "SELECT now() > $time") || die "$time does not come";
}

sub restore
{
	my ($form, $copy, @options) = @_;
	my $dump = $node->basedir . '/dump';
	system_or_bail('pg_dump', @options, '-f', $dump, $node->connstr($form));
	$node->safe_psql('postgres', "CREATE DATABASE $copy");
	return system_or_bail('psql', '-Xq', '-v', 'ON_ERROR_STOP=1', '-o', '/dev/null', '-f', $dump, $node->connstr($copy));
}

subtest 'no promotion' => sub {
	ok(grants($_), "$_: a new database grants") for @forms;
	for my $mode (qw(fast immediate))
	{
		$node->stop($mode);
		$node->start;
		ok(grants($_), "$_: no period after a stop in mode $mode") for @forms;
	}
};

sub starts_period
{
	my (@how) = @_;
	my $before = $node->safe_psql('postgres', 'SELECT now()');
	promote(@how);
	is($node->safe_psql($_, "SELECT lease_recovery_end() > timestamptz '$before' + '30 s'"), 't', "$_: a whole period starts") for @forms;
	return ok(!grants('extension') && !grants('hosted'), 'both forms refuse');
}

subtest 'a switchover' => \&starts_period, 'fast';
subtest 'a switchover during a period' => \&starts_period, 'fast';

# In the next two cases, the standby's WAL ends with a shutdown checkpoint, as in a switchover.
subtest 'a crash just after a restart' => \&starts_period, 'immediate', sub {
	my ($standby) = @_;
	$node->stop;
	$standby->append_conf('postgresql.conf', "primary_conninfo = ''");
	$standby->reload;
	$node->start;
};

subtest 'a crash recovery in single-user mode, as by Patroni' => sub {
	my $standby = Lease::Node::standby_of($node, 'single');
	$node->stop('immediate');
	$standby->stop('immediate');
	unlink $standby->data_dir . '/standby.signal';
	IPC::Run::run([ 'postgres', '--single', '-D', $standby->data_dir, 'postgres' ], '<', \undef, '>&', \my $log) or BAIL_OUT('no single-user mode');
	$standby->set_standby_mode;
	$standby->start;
	$node = $standby;
	$node->promote;
	ok(!grants($_), "$_: it starts a period") for @forms;
};

subtest 'a switchover to a standby whose clock is ahead' => sub {
	my $clock = Lease::Clock->new;
	my $old = $clock->make_node('behind', streaming => 1);
	$clock->advance(-40);
	$old->safe_psql('postgres', q{SELECT lease_try('job', 'holder', '30 s')});
	my $new = Lease::Node::standby_of($old, 'ahead');
	$old->stop;
	$new->promote;
	is($new->safe_psql('postgres', q{SELECT state, lease_try('job', 'rival', '30 s') FROM leases}), 'expired|f', 'a lease that looks expired is refused');
	$new->stop;
};

subtest 'an archive recovery that ends without a promotion' => sub {
	$node->stop('immediate');
	utime 0, 0, glob $node->data_dir . '/pg_wal/*.history';
	$node->append_conf('postgresql.conf', "restore_command = 'false'");
	$node->set_recovery_mode;
	$node->start;
	$node->poll_query_until('postgres', 'SELECT NOT pg_is_in_recovery()');
	ok(!grants('extension'), 'it starts a period');
};

subtest 'a slow promotion' => sub {
	my ($started, $finish) = map { $node->basedir . "/$_" } qw(started finish);
	$node->append_conf('postgresql.conf', "recovery_end_command = 'touch $started; until [ -e $finish ]; do sleep 0.05; done'");
	$node->stop;
	$node->set_standby_mode;
	$node->start;
	$node->safe_psql('postgres', 'SELECT pg_promote(wait => false)');
	Lease::Ctl::wait_for(sub { -e $started }) or die 'the promotion does not reach its command';
	utime 0, 0, glob $node->data_dir . '/pg_wal/*.history';
	my $before = $node->safe_psql('postgres', 'SELECT now()');
	append_to_file($finish, '');
	$node->poll_query_until('postgres', 'SELECT NOT pg_is_in_recovery()');
	is($node->safe_psql('extension', "SELECT lease_recovery_end() > timestamptz '$before' + '30 s'"), 't', 'the period counts from its end');
	for my $mode (qw(immediate fast))
	{
		$node->stop($mode);
		$node->start;
		ok(grants('extension'), "a stop in mode $mode starts no new period");
	}
};

subtest 'the WAL of the promotion is gone' => sub {
	promote('immediate');
	my $segment = $node->safe_psql('postgres', 'SELECT pg_walfile_name(pg_current_wal_lsn())');
	$node->safe_psql('postgres', q{SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal(); CHECKPOINT}) for 1 .. 2;
	ok(!-e $node->data_dir . "/pg_wal/$segment", 'checkpoints have removed the segment');
	ok(!grants('extension'), 'the period continues');
};

subtest 'both settings' => sub {
	for my $case ([ '1 h', '2 h' ], [ '2 h', '1 h' ])
	{
		set_grace(failover_grace => $case->[0]);
		set_grace(recovery_grace => $case->[1]);
		promote('immediate');
		is($node->safe_psql($_, q{SELECT remaining BETWEEN '110 min' AND '121 min' FROM lease_recovery}), 't', "$_: the later end of @$case counts") for @forms;
		set_grace(recovery_grace => '0');
		$node->safe_psql('extension', 'ALTER SEQUENCE dist_lock_grace RESTART');
	}
};

subtest 'zero' => sub {
	set_grace(failover_grace => '0');
	promote('immediate');
	ok(grants($_), "$_: there is no period") for @forms;
};

subtest 'a late first call' => sub {
	set_grace(failover_grace => '2 s');
	$node->safe_psql('postgres', 'CREATE DATABASE idle_template TEMPLATE hosted');
	$node->safe_psql('idle_template', q{SELECT lease_try('template', 'me', '1 s')});
	my $promoted = promote('immediate');
	await_time("timestamptz '$promoted' + '3 s'");
	$node->safe_psql('postgres', 'CHECKPOINT');
	ok(grants('extension'), 'the extension has no period');

	my $attempt = q{BEGIN; SELECT lease_try('late', 'me', '1 s'); ROLLBACK};
	is($node->safe_psql('hosted', $attempt), 'f', 'without pg_read_all_stats, the hosted script counts from the last checkpoint');
	await_time($node->safe_psql('postgres', q{SELECT format('timestamptz %L', now() + '3 s')}));
	$node->safe_psql('postgres', 'CHECKPOINT');
	is($node->safe_psql('hosted', $attempt), 't', 'but only once, even if every call rolls back');

	$node->safe_psql('postgres', 'CREATE DATABASE from_idle TEMPLATE idle_template');
	ok(grants('from_idle'), 'a copy of a template that was idle since the promotion has no period');

	$node->safe_psql('postgres', 'DROP DATABASE from_idle; CREATE DATABASE from_idle TEMPLATE idle_template');
	$node->safe_psql('from_idle', qq{$attempt; SELECT lease_try('kept', 'me', '1 s'); SELECT lease_try('kept', 'me', '1 s')});
	is($node->safe_psql('from_idle', q{SELECT count(*) FROM lease_internal.timeline, pg_database AS d WHERE name LIKE '%/' || d.oid AND datname = 'from_idle'}),
		1, 'a copy records its timeline even if its first call rolls back');

	$node->safe_psql('postgres', 'GRANT pg_read_all_stats TO tenant');
	$promoted = promote('immediate');
	await_time("timestamptz '$promoted' + '3 s'");
	$node->safe_psql('postgres', 'CHECKPOINT');
	ok(grants('hosted'), 'with pg_read_all_stats, the hosted script has no period');
};

subtest 'copies of a database' => sub {
	for my $form (@forms)
	{
		restore($form, "${form}_dump");
		restore($form, "${form}_schema", '--schema-only');
		$node->safe_psql('postgres', "CREATE DATABASE ${form}_copy TEMPLATE $form");
	}
	$node->append_conf('postgresql.conf', "lease.failover_grace = '2 s'");
	$node->reload;
	ok(grants($_), "$_ has no period") for map { ("${_}_dump", "${_}_schema", "${_}_copy") } @forms;

	$node->safe_psql($_, q{CALL lease_internal.configure('failover_grace', '1 h')}) for qw(hosted hosted_dump hosted_schema hosted_copy);
	restore('hosted', 'hosted_unused');
	promote('immediate', sub { $node->wait_for_catchup(@_, 'replay', $node->lsn('flush')) });
	ok(!grants("hosted_$_"), "hosted_$_ is protected") for qw(dump schema copy unused);
};

Lease::Node::unhurt($node);
$node->stop;
done_testing();
