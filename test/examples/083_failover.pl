# The psql scripts for scheduled jobs wait out the recovery period of a failover. One machine then runs the job, even if
# others are far away or frozen, and the job's next tick runs too.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Examples;
use Lease::Node;
use Lease::Program;
use Lease::Relay;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my @recorded = ('first/once.sql', 'psql/nightly.sql', 'nightly/pg_cron.sql');
my @unrecorded = ([ extension => 'first/protected.sql' ], map { [ $_ => 'psql/exclusive.sql' ] } qw(extension hosted));
my @exclusive = (@unrecorded, map { ([ extension => $_ ], [ hosted => $_ ]) } @recorded);
my @shared = ([ extension => 'psql/import.sql' ], map { [ $_ => 'psql/reader.sql' ] } qw(extension hosted));
my @keyed = map { ([ extension => $_ ], [ hosted => $_ ]) } @recorded[ 0, 1 ];

my $old = Lease::Node::with_both_forms('old', streaming => 1, max_connections => 80, 'lease.failover_grace' => '10 s');
$old->safe_psql('hosted', q{CALL lease_internal.configure('failover_grace', '10 s')});
$old->safe_psql($_, q{CREATE TABLE done (name text);
	CREATE FUNCTION stalled_try(text, text, interval) RETURNS boolean
	RETURN (SELECT lease_try($1, $2, $3) FROM pg_advisory_xact_lock(1))}) for qw(extension hosted);
$old->safe_psql($_->[0], "SELECT lease_try('busy $_->[1]', 'earlier', '1 h')") for @unrecorded;
my $new = Lease::Node::standby_of($old, 'new');
my $far = Lease::Relay->new($new);
END { local $?; $far->stop if $far }
$far->order('slow 0.3');
my %look;

# Starts an example with a job that only records its lease's name, which is the example's after an optional prefix.
sub start
{
	my ($form, $example, %options) = @_;
	my $dir = PostgreSQL::Test::Utils::tempdir();
	my $name = join ' ', $options{prefix} // (), $example;
	my $job = "INSERT INTO done VALUES ('$name');";
	my $every = $options{every} // '100 years';
	my $script = examples($example) =~ s/^(?:CREATE (?:EXTENSION|TABLE)|SELECT cron).*//mgr;
	$script =~ s/'(?:nightly-report|report|maintenance|tick)'/'$name'/g;
	$script =~ s/'1 day'/'$every'/;
	$script =~ s/'3 h'/'0'/;
	$script =~ s/lease_try\(/stalled_try(/ if $options{stalls};
	$script =~ s/(?:VACUUM|INSERT|CALL write_report).*/$job/;
	$script =~ s/PROCEDURE \K(nightly_report\(\))(.*)/pg_temp.$1$2CALL pg_temp.$1;/s;
	append_to_file("$dir/$_", $job) for qw(report.sql import_one.sql read.sql);
	append_to_file("$dir/script.sql", $script);
	my $address = $options{is_far} ? " host=127.0.0.1 port=$far->{port}" : '';
	return start_program([ qw(psql -Xq -v ON_ERROR_STOP=1 -f), "$dir/script.sql", $new->connstr($form) . $address ], 180);
}

sub failures { my (@scripts) = @_; return join '', map { ends($_) ? "$_->{err}\n" : '' } @scripts }
sub runs { my ($form, $name) = @_; return $look{$form}->must("SELECT count(*) FROM done WHERE name = '$name'") }

sub wait_in
{
	my ($event, $count) = @_;
	return $new->poll_query_until('postgres', "SELECT count(*) FROM pg_stat_activity WHERE wait_event = '$event'", $count);
}

$old->stop('immediate');
$new->promote;
%look = map { $_ => Lease::Session->connect($new, database => $_) } qw(extension hosted);
my %end = map { $_ => $look{$_}->must('SELECT lease_recovery_end()') } keys %look;
my @frozen = map { start(@$_) } @exclusive;
my @awake = (
	(map { (start(@$_, is_far => 1), start(@$_, is_far => 1), start(@$_)) } @exclusive),
	(map { start(@$_) } @shared),
	(map { start(@$_, prefix => 'busy') } @unrecorded),
	(map { start(@$_, prefix => 'often', every => '1 s') } @keyed));
my %ticks = map { $_ => start($_, 'psql/tick.sql') } keys %look;
ok(wait_in('PgSleep', @frozen + @awake), 'all scripts wait');
$_->{run}->signal('STOP') for @frozen;
$look{$_}->must(q{SELECT lease_release_all('earlier')}) for keys %look;
like(failures($ticks{$_}), qr/recovering from a failover/, "$_: psql/tick.sql fails instead") for sort keys %ticks;

is(failures(@awake), '', 'no script fails');
$_->{run}->signal('CONT') for @frozen;
is(failures(@frozen), '', 'nor does one that was frozen');
is(runs(@$_), 1, "@$_ runs once") for @exclusive, @shared;
for my $case (@keyed)
{
	my ($form, $example) = @$case;
	is($look{$form}->must("SELECT key < lease_period('1 s', at => '$end{$form}') FROM lease_runs WHERE name = 'often $example'"),
		't', "@$case runs for the period in which it was due");
}
is(runs($_->[0], "busy $_->[1]"), 0, "@$_ is skipped if it was running elsewhere") for @unrecorded;

is(failures(map { start(@$_) } @unrecorded, map { [ $_ => 'psql/tick.sql' ] } keys %look), '', 'the next tick succeeds');
is(runs(@$_), 2, "@$_ runs at the next tick") for @unrecorded;
is(runs($_, 'psql/tick.sql'), 1, "$_: so does psql/tick.sql") for sort keys %look;

# One machine runs the whole job while another's backend is between its check and its attempt.
$_->must('SELECT pg_advisory_lock(1)') for values %look;
my @stalled = map { start(@$_, prefix => 'race', stalls => 1) } @unrecorded;
ok(wait_in('advisory', scalar @stalled), 'some attempts stall');
is(failures(map { start(@$_, prefix => 'race') } @unrecorded), '', 'others overtake them');
$_->must('SELECT pg_advisory_unlock(1)') for values %look;
is(failures(@stalled), '', 'the stalled scripts succeed');
is(runs($_->[0], "race $_->[1]"), 1, "@$_ is not repeated by them") for @unrecorded;
is($look{$_}->must(q{SELECT name FROM leases WHERE state = 'held'}), '', "$_: all leases are released") for sort keys %look;

$_->quit for values %look;
Lease::Node::unhurt($new);
$new->stop;
done_testing();
