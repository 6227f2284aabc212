# leasectl refuses arguments that cannot be what the user meant, before it acquires or records anything. What the
# database has recorded under such names stays accessible.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Ctl;
use Lease::Node;
use Test::More;

my $node = Lease::Node::make('mistakes');

sub sql { my ($query) = @_; return $node->safe_psql('postgres', $query) }

# Returns status, output and messages in one text.
sub leasectl { my (@args) = @_; return join '|', Lease::Ctl::run($node, @args) }

subtest 'an unset variable leaves an option without its value' => sub {
	for my $command (leasectl('--help') =~ /^  leasectl ([a-z][a-z-]*) /mg)
	{
		like(leasectl($command, $_, qw(-- true)), qr/^64\|\|leasectl: $_ needs a value, but is followed by "--": check for an unset variable/, "$command $_ --")
		  for leasectl('help', $command) =~ /^  (?:-\w, )?(--[a-z-]+) [A-Z]+\b/mg;
	}
	like(leasectl(qw(run job --once), $_, qw(-- true)), qr/^64\|\|leasectl: --once needs a value/, "--once $_")
	  for qw(--verbose --verb --wait=1min -v -vw -E -E0);
	like(leasectl(qw(-h -d postgres ls)), qr/^64\|\|leasectl: --host needs a value/, 'a short option before the subcommand');
	unlike(leasectl(qw(ls -h --dbname=postgresql://me:SECRET@there)), qr/SECRET/, 'the message shows no password');
};

subtest 'no shell has expanded a key' => sub {
	like(leasectl(qw(run job --once), $_, qw(-- true)), qr/^64\|\|leasectl: the key "\Q$_\E" was not expanded.*sh -c/, "--once $_")
	  for '$(date +%F)', '$(date', 'release-${VERSION}', '$RELEASE', '$git_sha1', '$ID';
};

my $names_cr = qr/^64\|\|leasectl: .*\\x0d" ends in a Windows line ending \(CR\): .*dos2unix/i;
subtest 'a line end' => sub {
	like(leasectl(@$_), $names_cr, "@$_" =~ s/\r/\\r/r)
	  for [ 'run', "job\r", 'true' ], (map { [ 'run', 'job', $_, "x\r", 'true' ] } qw(--also --owner)),
	  (map { [ $_, "job\r" ] } qw(ls runs waiters watch break reopen release-all forget)), [ qw(ls --watch 1s), "job\r" ],
	  [ qw(hand-over job me --to), "you\r" ], [ qw(purge --older-than 0), "job\r" ], [ qw(purge --older-than 0 --prefix), "job\r" ];
	like(leasectl(qw(hand-over job), "me\r"), qr/^64\|\|.*ends in a Windows line ending/s, 'the owner of a hand-over');
	like(leasectl('run', "job\n", 'true'), qr/^64\|\|leasectl: the name .* ends in a line break/, 'a name that ends in LF');
};
is(sql('SELECT count(*) FROM leases') . sql('SELECT count(*) FROM lease_runs'), '00', 'nothing was acquired or recorded');

subtest 'similar arguments work' => sub {
	my @tell = (qw(-- sh -c), 'printf %s "$LEASE_RUN_KEY"');
	is(leasectl(qw(run job --once), $_, @tell), "0|$_|", "--once $_")
	  for qw(- -1 -v2 -draining --x --- US$ $5 Outer$Inner Outer$INNER $2b$10$abcd ~$Report.docx $aBcDeF it`s), "a\rb",
	  '$web/index.html', 'arn:aws:lambda:eu-west-1:1:function:f:$LATEST', 'app@$VERSION', '`quoted`';
	is(leasectl('run', $_, '--also', "$_ too", qw(echo ran)), "0|ran\n|", "the name $_") for 'migrate-${ENV}', '$(constant)', '$NAME';
	is(leasectl(qw(run job), "--once=$_", @tell), "0|$_|", "--once=$_") for qw(-- --verbose);
	is(leasectl(qw(run job --note), '-- costs $(5) --', 'true'), '0||', 'a note is free text');
	like(leasectl(qw(run job --once), $_, qw(echo ran)), qr/\A0\|ran\n\|leasectl: warning: key .* ends in a line break[^\n]*\n\z/, 'a key that ends in LF or CR gets one warning')
	  for "v1\n", qq{"etag"\r};
	like(leasectl(qw(forget job), "other\r"), qr/^1\|"job" has no run for the key/, 'forget treats such a key like any other');
	is(leasectl(qw(run job --tt 5s --wai 1s --verb true)) =~ s/\|.*//sr, 0, 'a unique abbreviation of an option');
};

subtest 'an operator can clean up' => sub {
	sql(q{SELECT lease_run_finish(name, lease_try_once(name, E'me\r', '1 h', key))
	        FROM (VALUES (E'old\r', E'k\r'), ('$(old)', '$(date +%F)'), ('dashes', '--')) AS v (name, key)});
	like(leasectl($_, "old\r"), qr/^0\|NAME.*\nold\\x0d /i, "$_ shows the name") for qw(ls runs);
	my $watch = Lease::Ctl::start($node, 'watch', "old\r");
	ok($watch->prints(qr/ held /), 'so does watch');
	$watch->signal('TERM');
	$watch->status;
	like(leasectl(@$_), qr/^0\|/, "@$_" =~ s/\r/\\r/gr)
	  for [ 'break', "old\r" ], [ 'break', '$(old)' ], [ 'release-all', "me\r" ],
	  [ 'forget', "old\r", "k\r" ], [ 'forget', '$(old)', '$(date +%F)' ], [qw(forget -- dashes --)];
	is(sql(q{SELECT count(*) FROM lease_runs WHERE name <> 'job'}), 0, 'the runs are gone');
};

Lease::Node::unhurt($node);
$node->stop;
done_testing();
