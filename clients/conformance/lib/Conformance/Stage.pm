# What a scenario works with: its database, the relay before the server, and the probes.
# Invariant: while a scenario waits, it samples each lease that is held. At the end, every probe has made
# its last step before the last expiry that its tenure had.
package Conformance::Stage;

use strict;
use warnings;

use Conformance::Jobs;
use Conformance::Probe;
use Lease::Pooler;
use Lease::Relay;
use Lease::Session;
use List::Util qw(max min);
use PostgreSQL::Test::Utils;
use Time::HiRes qw(sleep time);

my $ttl = 3;    # seconds, unless a scenario says more
my $start = 90;    # seconds in which a probe starts, also on a busy machine

sub ttl { return $ttl }
sub time_to_start { return $start }

sub new
{
	my ($class, $node, $language, $id) = @_;
	my $self = bless {
		node => $node, language => $language, database => $id, base => $node->basedir . "/$id",
		log => -s $node->logfile, probes => [], relays => [], expiry => {}, renewals => {}, sample_at => 0,
		log_lines => [], most_connections => 0 }, $class;
	Lease::Session->connect($node)->must("CREATE DATABASE $id");
	$self->{look} = $self->session;
	return $self;
}

sub session
{
	my ($self, %how) = @_;
	my @quiet = $how{user} ? () : (log_statement => 'none');    # Only a superuser may set that.
	return Lease::Session->connect($self->{node}, database => $self->{database}, @quiet, application_name => 'harness', %how);
}

sub sql { my ($self, $sql) = @_; return $self->{look}->must($sql) }
sub has_function { my ($self, $name) = @_; return $self->sql("SELECT count(*) FROM pg_proc WHERE proname = '$name'") }

# Makes the hosted script look like version 1.11, on which the libraries do not prefer polling.
sub prefer_blocking
{
	my ($self) = @_;
	return $ENV{HOSTED} && $self->has_function('dist_lock_schedule') && $self->sql('ALTER FUNCTION dist_lock_schedule RENAME TO hidden');
}

# Returns a session whose open transaction has run the statement.
sub begin
{
	my ($self, $sql) = @_;
	my $session = $self->session;
	$session->must("BEGIN; $sql");
	return $session;
}

# Changes a setting for new connections.
sub configure { my ($self, $setting, $value) = @_; return $self->sql("ALTER DATABASE $self->{database} SET $setting = '$value'") }

# Changes a setting of the whole server until the scenario ends. The scenario needs the option `restarts`.
sub configure_server
{
	my ($self, $setting, $value) = @_;
	$self->{has_server_settings} = 1;
	$self->sql($_) for "ALTER SYSTEM SET $setting = '$value'", 'SELECT pg_reload_conf()';
	return;
}

my $of_probes = q{FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend' AND application_name <> 'harness'};

# Ends the sessions of the probes, or those that meet a condition, and waits until they are gone.
sub terminate_sessions
{
	my ($self, $condition) = @_;
	my $pids = join ',', $self->sql("SELECT pid, pg_terminate_backend(pid) $of_probes AND " . ($condition // 'true')) =~ /(\d+)/g;
	sleep 0.01 while $self->sql("SELECT count(*) $of_probes AND pid = ANY ('{$pids}')");
	return;
}

sub connections
{
	my ($self) = @_;
	return $self->sql("SELECT count(*) $of_probes") if !$self->{pooler};
	return scalar grep { /\|transaction\|/ } split /\n/, $self->{console}->must('SHOW CLIENTS');
}

sub used_connections
{
	my ($self, $limit) = @_;
	$self->sample;
	return $self->expect($self->{most_connections} <= $limit, "at most $limit connections, not $self->{most_connections}");
}

# From now on probes reach the server through pgbouncer, which has that many server connections.
sub use_pooler
{
	my ($self, $size, @options) = @_;
	$self->{pooler} = Lease::Pooler->start($self->{node}, transaction => $size, database => $self->{database}, @options);
	$self->{console} = $self->{pooler}->console;
	$self->{pool_size} = $size;
	return;
}

sub restart_pooler
{
	my ($self) = @_;
	$self->{console} = $self->{pooler}->restart->console;
	return;
}

# Returns the answers of all server connections of the pooler.
sub ask_pool
{
	my ($self, $sql) = @_;
	my @sessions = map { Lease::Session->connect($self->{pooler}, database => 'transaction') } 1 .. $self->{pool_size};
	my $answers = join ' ', map { $_->must("BEGIN; $sql") } @sessions;
	$_->end for @sessions;
	return $answers;
}

# From now on probes reach the server through a relay. Call it before the first probe.
sub relay { my ($self) = @_; return $self->{relay} //= $self->new_relay }

# Returns a relay for the probes that get its port. It leads to the server, or to that pooler.
sub new_relay
{
	my ($self, $server) = @_;
	push @{ $self->{relays} }, Lease::Relay->new($server // $self->{node});
	return $self->{relays}[-1];
}

# Follows the name of a function in a call, but not in a search of the catalog.
my $arguments = '\((?!text|pg_catalog\.text)';

sub lose_answer { my ($self, $function) = @_; return $self->relay->order("swallow $function$arguments") }
sub lose_answer_about { my ($self, $name) = @_; return $self->relay->order("swallow $name") }
sub calls { my ($self, $function) = @_; return $self->logged("LOG: .*$function$arguments") }

# probe(MODE, name => .., ttl => .., wait => .., env => {..})
sub probe
{
	my ($self, $mode, %how) = @_;
	my %env = (PGHOST => $self->{node}->host, PGPORT => $self->{node}->port, PGUSER => scalar getpwuid $>,
		PGDATABASE => $self->{database}, $self->{relay} ? (PGHOST => '127.0.0.1', PGPORT => $self->{relay}{port}) : (),
		$self->{pooler} ? (PGHOST => '127.0.0.1', PGPORT => $self->{pooler}->port, PGDATABASE => 'transaction') : (),
		%{ $how{env} // {} });
	my $probe = Conformance::Probe->start($self->{language}, $self->{base}, \%env,
		$mode, $how{name} // 'job', $how{ttl} // $ttl, $how{wait} // ());
	push @{ $self->{probes} }, $probe;
	return $probe;
}

# The same, and waits until it works.
sub working
{
	my ($self, @how) = @_;
	my $probe = $self->probe(@how);
	$self->wait_until(sub { $probe->has('held') || $probe->outcome }, 'the probe has the lease', $start);
	$self->expect($probe->has('held'), 'the probe works');
	$self->sample;
	return $probe;
}

# The same, and waits until it queues.
sub queued
{
	my ($self, %how) = @_;
	my $place = 1 + $self->waiting($how{name});
	my $probe = $self->probe('work', wait => 'forever', %how);
	$self->wait_until(sub { $self->waiting($how{name}) == $place }, 'the probe queues', $start);
	return $probe;
}

# Starts a probe for many jobs. Their leases outlast the scenario, unless it gives them a ttl.
sub jobs
{
	my ($self, %env) = @_;
	my $probe = $self->probe('many', name => '-', ttl => 300, env => \%env);
	$self->{has_jobs} = 1;
	$self->wait_until(sub { $probe->has('ready') || $probe->has_exited }, 'the probe is ready', $start);
	return Conformance::Jobs->new($self, $probe);
}

# Creates a role that can log in, and returns its name.
sub role
{
	my ($self, $name, $options) = @_;
	$self->sql("CREATE ROLE ${name}_$self->{database} LOGIN " . ($options // ''));
	return "${name}_$self->{database}";
}

sub waiting
{
	my ($self, $name) = @_;
	return $self->sql(sprintf "SELECT count(*) FROM lease_waiters WHERE kind = 'acquire' AND name = '%s'", $name // 'job');
}

sub all_waiting { my ($self) = @_; return $self->sql(q{SELECT count(*) FROM lease_waiters WHERE kind = 'acquire'}) }
sub blocking { my ($self) = @_; return $self->sql(q{SELECT count(pid) FROM lease_waiters WHERE kind = 'acquire'}) }
sub places { my ($self) = @_; return $self->sql(q{SELECT count(*) FROM lease_waiters WHERE kind = 'acquire' AND pid IS NULL}) }
sub sessions { my ($self, $condition) = @_; return $self->sql("SELECT count(*) $of_probes AND $condition") }
sub waiting_for_tables { my ($self) = @_; return $self->sessions(q{wait_event = 'relation'}) }

# Notes the expiry and the last renewal of each lease that is held. Jobs do not tick, so with them it counts connections.
sub sample
{
	my ($self) = @_;
	$self->{sample_at} = time + 0.2;
	return if !$self->{look};
	return $self->{most_connections} = max($self->{most_connections}, $self->connections) if $self->{has_jobs};
	my $rows = $self->{look}->query(q{SELECT token, extract(epoch FROM expiry), extract(epoch FROM renewed_at) FROM leases WHERE state = 'held'});
	for (split /\n/, $rows)
	{
		my ($token, $expiry, $renewed) = split /\|/;
		next if !defined $renewed;
		$self->{expiry}{$token} = $expiry;
		$self->{renewals}{$token}{$renewed} = 1;
	}
	return;
}

# Waits for a condition; it is a failure if it does not come true in time.
sub wait_until
{
	my ($self, $condition, $what, $seconds) = @_;
	my $until = time + ($seconds // 30);
	while (1)
	{
		$self->sample if time > $self->{sample_at};
		return if $condition->();
		die "not in time: $what\n" if time > $until;
		sleep 0.02;
	}
}

sub pause { my ($self, $seconds) = @_; my $until = time + $seconds; return $self->wait_until(sub { time >= $until }, 'time', $seconds + 60) }

# expect(CONDITION, WHAT). A match that fails is an empty list, so WHAT is found from the end.
sub expect { my ($self, @arguments) = @_; my $what = pop @arguments; return $arguments[0] || die "not true: $what\n" }
sub expect_is { my ($self, $got, $wanted, $what) = @_; return $self->expect($got eq $wanted, qq{$what: "$wanted", not "$got"}) }

# Expects a time to be short. With more runnable processes than processors, the limit grows in proportion, at most fourfold.
sub within
{
	my ($self, $limit, $seconds, $what) = @_;
	my ($load) = split ' ', slurp_file('/proc/loadavg');
	$limit *= min(4, max(1, $load / qx(nproc)));
	return $self->expect($seconds < $limit, "$what within $limit s, not $seconds");
}

# Waits until the probe has said how the call ended, and expects it to be that.
sub ends
{
	my ($self, $probe, $outcome, $seconds) = @_;
	$self->wait_until(sub { $probe->outcome }, "the end of the probe: $outcome", $seconds // $start);
	$self->expect($probe->outcome eq $outcome, "$outcome, not " . $probe->outcome);
	$self->wait_until(sub { $probe->has_exited }, 'the process ends');
	$self->expect($probe->{status} == 0, "exit status 0, not $probe->{status}");
	return;
}

# Ends the work, which has to be well.
sub finish
{
	my ($self, $probe, $seconds) = @_;
	$self->sample;
	$probe->end_input;
	return $self->ends($probe, 'done', $seconds);
}

# Whether the next owner gets the lease now.
sub is_free { my ($self, $name) = @_; return $self->sql(sprintf "SELECT lease_try('%s', 'next', '1 min')", $name // 'job') eq 't' }

# A try of the harness holds the lease until release().
sub hold { my ($self, $name) = @_; return $self->sql(sprintf "SELECT 1/lease_try('%s', 'harness', '5 min')::int", $name // 'job') }
sub release { my ($self, $name) = @_; return $self->sql(sprintf "SELECT 1/lease_release('%s', 'harness')::int", $name // 'job') }
sub break_it { my ($self, $name) = @_; $self->sql(sprintf "SELECT 1/lease_break('%s')::int", $name // 'job'); return time }

# The next renewal notices that the lease is broken. A busy machine can delay it, so this does not look at the time.
sub loses_by_next_renewal
{
	my ($self, $probe, $name) = @_;
	$self->break_it($name);
	my $renewals = $self->calls('lease_renew\w*');
	$self->ends($probe, 'lost');
	return $self->expect($self->calls('lease_renew\w*') <= $renewals + 1, 'the next renewal notices');
}

sub await_renewal
{
	my ($self, $name) = @_;
	my $before = $self->expiries->{$name};
	return $self->wait_until(sub { $self->expiries->{$name} > $before }, "$name is renewed");
}

sub expiries { my ($self) = @_; return { split /[|\n]/, $self->sql('SELECT name, extract(epoch FROM expiry) FROM dist_lock WHERE expiry IS NOT NULL') } }
sub run_states { my ($self) = @_; return $self->sql(q{SELECT string_agg(state, ' ' ORDER BY token) FROM lease_runs}) }
sub last_end { my ($self, $name) = @_; return $self->sql("SELECT last_end FROM leases WHERE name = '$name'") }
sub held { my ($self) = @_; return $self->sql(q{SELECT count(*) FROM leases WHERE state = 'held'}) }
sub grants { my ($self, $name) = @_; return $self->sql(sprintf "SELECT grants FROM leases WHERE name = '%s'", $name // 'job') }

# How many lines of the server's log are about this database and look like that
sub logged
{
	my ($self, $pattern) = @_;
	my $news = slurp_file($self->{node}->logfile, $self->{log});
	$self->{log} += 1 + rindex $news, "\n";
	push @{ $self->{log_lines} }, $news =~ s/\n\t/ /gr =~ /\] $self->{database} (.*)\n/g;
	return scalar grep { /$pattern/ } @{ $self->{log_lines} };
}

sub control_server
{
	my ($self, @command) = @_;
	return system('pg_ctl', '-D', $self->{node}->data_dir, '-l', $self->{node}->logfile, '-w', '-s', @command) == 0 || die "pg_ctl @command failed\n";
}

sub stop_server { my ($self, $mode) = @_; delete $self->{look}; return $self->control_server('stop', '-m', $mode // 'fast') }
sub start_server { my ($self) = @_; $self->control_server('start'); return $self->{look} = $self->session }
sub restart_server { my ($self) = @_; $self->stop_server; return $self->start_server }

sub set_failover_grace
{
	my ($self, $length) = @_;
	return $self->sql("CALL lease_internal.configure('failover_grace', '$length')") if $ENV{HOSTED};
	$self->{node}->append_conf('postgresql.conf', "lease.failover_grace = '$length'");
	return $self->sql('SELECT pg_reload_conf()');
}

# Lets the server crash, restarts it as a standby, and promotes it. Returns the end of the recovery period, which the
# scenario has to outlast.
sub fail_over
{
	my ($self, $length) = @_;
	$self->set_failover_grace($length // '12 s');
	$self->stop_server('immediate');
	append_to_file($self->{node}->data_dir . '/standby.signal', '');
	$self->start_server;
	$self->control_server('promote');
	return $self->sql('SELECT extract(epoch FROM lease_recovery_end())');
}

# Time between the last step of that work and the expiry of its leases
sub left { my ($self, $probe) = @_; return min(@{ $self->{expiry} }{ split /,/, $probe->token }) - $probe->last_tick }

# The same, for the report, where only the expiry ended the tenure.
sub measure { my ($self, $probe) = @_; return $self->{left} = $self->left($probe) }

sub check_ticks
{
	my ($self) = @_;
	for my $probe (grep { $_->has('tick') } @{ $self->{probes} })
	{
		next if $probe->last_tick < $probe->first_tick + 0.5;    # perhaps too short for a sample
		my $left = $self->left($probe);
		$self->expect($left > 0, "the last step comes before the expiry, not $left s");
	}
	return;
}

# A scenario with a summary tells its own story.
sub story { my ($self) = @_; return $self->{summary} ? '' : join "\n", map { $_->story } @{ $self->{probes} } }

sub kill_probes { my ($self) = @_; $_->kill_it for @{ $self->{probes} }; return }

sub clean_up
{
	my ($self) = @_;
	$self->kill_probes;
	unlink $self->{stalled_disk} // ();
	$_->stop for @{ $self->{relays} }, $self->{pooler} // ();
	$self->start_server if !$self->{look};
	$self->sql($_) for $self->{has_server_settings} ? ('ALTER SYSTEM RESET ALL', 'SELECT pg_reload_conf()') : ();
	$self->{look}->quit;
	Lease::Session->connect($self->{node})->must("DROP DATABASE $self->{database} WITH (FORCE)");
	return;
}

1;
