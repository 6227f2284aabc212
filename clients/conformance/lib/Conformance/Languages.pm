# The probe of each language. Makefile builds those that have to be built, in build/clients.
package Conformance::Languages;

use strict;
use warnings;

use Exporter 'import';
use FindBin;
use IPC::Run;

our @EXPORT = qw(languages);

my $top = "$FindBin::Bin/../..";
my $python = '/usr/bin/python3';    # Debian's, which has the drivers
my @python_probe = ('env', "PYTHONPATH=$top/build/clients/python", $python);
my $java = "$top/build/clients/java";

# has: a command that succeeds if the language is installed
# run, env: starts the probe
# variant: `make test` leaves it out
# forks: the mode `twice` forks a child
# blocks: a work that blocks its thread also blocks the renewals
my %languages = (
	cpp => { has => [ 'test', '-x', "$top/build/clients/cpp/probe" ], run => ["$top/build/clients/cpp/probe"], forks => 1 },
	go => { has => [ 'test', '-x', "$top/build/clients/go/probe" ], run => ["$top/build/clients/go/probe"] },
	go_pq => {
		variant => 1, has => [ 'test', '-x', "$top/build/clients/go/probe" ], run => ["$top/build/clients/go/probe"],
		env => { PROBE_DRIVER => 'postgres', PGSSLMODE => 'disable' } },
	java => { has => [ 'test', '-e', "$java/probe.jar" ], run => [ qw(java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData),
			'-cp', "$java/probe.jar:/usr/share/java/postgresql.jar", 'pg_lease.Probe' ] },
	node => { has => [ 'node', "$top/build/clients/node/probe.mjs", 'numbers', '-', 30 ], run => [ 'node', "$top/build/clients/node/probe.mjs" ], blocks => 1 },
	python => { has => [ $python, '-c', 'import psycopg' ], run => [ @python_probe, "$top/clients/conformance/probes/python/probe.py" ], forks => 1 },
	python_psycopg2 => {
		variant => 1, has => [ $python, '-c', 'import psycopg2' ], run => [ @python_probe, "$top/clients/conformance/probes/python/probe.py" ],
		env => { PROBE_DRIVER => 'psycopg2' }, forks => 1 },
	python_asyncio => { variant => 1, has => [ $python, '-c', 'import psycopg' ], run => [ @python_probe, "$top/clients/conformance/probes/python/probe_aio.py" ] });

# languages(NAME...): the entries of the languages that are installed, and the names of the others. Without a name: all
# but variants. "all": variants, too.
sub languages
{
	my @wanted = @_ ? @_ : grep { !$languages{$_}{variant} } sort keys %languages;
	@wanted = sort keys %languages if "@wanted" eq 'all';
	my (%here, @missing);

	for my $name (@wanted)
	{
		my $language = $languages{$name} or die "There is no language \"$name\", only: " . join(' ', sort keys %languages) . "\n";
		if (eval { IPC::Run::run($language->{has}, '<', \undef, '>', \my $out, '2>', \my $err) }) { $here{$name} = $language }
		else { push @missing, $name }
	}
	return (\%here, @missing);
}

1;
