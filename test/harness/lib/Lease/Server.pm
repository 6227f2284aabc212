# A PostgreSQL::Test::Cluster that takes less CPU time: most statements need no process of psql, and most clusters no
# initdb.
package Lease::Server;

use strict;
use warnings;

use parent 'PostgreSQL::Test::Cluster';

use Carp;
use File::Basename;
use Lease::Session;
use Test::More ();
use Time::HiRes qw(sleep);

sub init
{
	my ($self, %params) = @_;
	return $self->SUPER::init(%params) if !$ENV{LEASE_DEST};

	# Finds test/harness/initdb, whose templates go away with the sandbox.
	local $ENV{PATH} = dirname(__FILE__) . "/../../../harness:$ENV{PATH}";
	return $self->SUPER::init(%params);
}

# Runs statements as psql does: in a new session, one by one, up to the first error. Returns their rows and the last
# answer. Returns nothing if only psql can read the statements.
sub run
{
	my ($node, $database, $sql) = @_;
	return if $ENV{PGOPTIONS} || $sql =~ /[\\\$]|--|\bATOMIC\b/;
	my $session = Lease::Session->connect($node, database => $database);
	my ($answer, @rows);

	for my $statement (grep { /\S/ } $sql =~ /((?:[^;'"]|'[^']*'|"[^"]*")+)/g)
	{
		$answer = $session->send($statement)->answer($PostgreSQL::Test::Utils::timeout_default);
		push @rows, map { join '|', map { $_ // '' } @$_ } @{ $answer->{rows} };
		last if $answer->{state} || $answer->{closed};
	}
	$session->end;
	return (join("\n", @rows), $answer);
}

sub safe_psql
{
	my ($self, $database, $sql, %params) = @_;
	my ($rows, $answer) = %params ? () : run($self, $database, $sql);

	return $self->SUPER::safe_psql($database, $sql, %params) if !$answer;
	croak "$sql: $answer->{message}" if $answer->{state} || $answer->{closed};
	return $rows;
}

sub poll_query_until
{
	my ($self, $database, $query, $expected) = @_;
	my $until = time + $PostgreSQL::Test::Utils::timeout_default;

	while (time < $until)
	{
		my $got = eval { $self->safe_psql($database, $query) };
		return 1 if defined $got && $got eq ($expected // 't');
		sleep 0.1;
	}
	Test::More::diag("not in time: $query");
	return 0;
}

1;
