# Runs the files of examples/fencing.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Node;
use Lease::Examples;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $node = Lease::Node::make('pages');
$node->safe_psql('postgres', 'CREATE DATABASE elsewhere');

# Runs an example in psql. Returns its output, and the SQLSTATE if it failed.
sub runs
{
	my ($db, $sql, %vars) = @_;
	my ($out, $err) = ('', '');

	$node->psql($db, $sql, stdout => \$out, stderr => \$err, on_error_stop => 0,
		extra_params => [ '-v', 'VERBOSITY=sqlstate', map { ('-v', "$_=$vars{$_}") } keys %vars ]);
	my ($state) = $err =~ /(?:ERROR|FATAL):\s+(\w{5})/;
	return $state // $out;
}

# doc/fencing.md: the trigger.
my ($begin, $trigger) = examples('fencing/transaction.sql', 'fencing/trigger.sql');
$node->safe_psql('postgres', 'CREATE TABLE work (v int)');
is(runs('postgres', $trigger), '', 'doc/fencing.md: the trigger');
my $token = $node->safe_psql('postgres', q{SELECT lease_token('job', 'a') WHERE lease_try('job', 'a', '1 h')});
is(runs('postgres', 'UPDATE work SET v = 1'), 'LEASE', 'guards');
(my $filled = $begin) =~ s/UPDATE \.\.\./INSERT INTO work VALUES (1)/;
is(runs('postgres', $filled), 'LEASE', 'a token that was made up is refused');
$filled =~ s/\b41\b/$token/;
is(runs('postgres', "$filled SELECT count(*) FROM work"), "\n1", 'the real one passes');
# The lease is lost between the grant and the write.
(my $late = $filled) =~ s/^(?=SELECT lease_fence)/SELECT lease_break('job');\n/m;
is(runs('postgres', $late), 'LEASE', 'but not after the lease was lost');
is($node->safe_psql('postgres', 'SELECT count(*) FROM work'), 1, 'and nothing came in');

# A holder freezes before it commits a renewal. The test shortens the timeout.
$node->safe_psql('postgres', 'CREATE ROLE app LOGIN; ' . examples('fencing/idle-timeout.sql') =~ s/'10 s'/'1 s'/r);
my $frozen = Lease::Session->connect($node, user => 'app');
$frozen->must(q{BEGIN; SELECT lease_try('frozen', 'a', '1 h'); COMMIT; BEGIN; SELECT lease_renew('frozen', 'a', '1 h')});
is(runs('postgres', q{SET lock_timeout = '1 min'; SELECT lease_release('frozen', 'a')}), 't', 'idle-timeout.sql ends the transaction of a frozen holder');

# A table in another database.
my ($ddl, $write, $row) = examples('fencing/admit.sql', 'fencing/admitted-write.sql', 'fencing/row-token.sql');
is(runs('elsewhere', $ddl), '', 'the other side is made');
$node->safe_psql('elsewhere', 'CREATE TABLE result (token bigint, body text); CREATE TABLE state (id int PRIMARY KEY, body text, token bigint)');
sub next_token
{
	my ($owner) = @_;
	return $node->safe_psql('postgres', qq{SELECT lease_token('ext', '$owner') WHERE lease_try('ext', '$owner', '1 h')});
}
my $old = next_token('a');
is(runs('elsewhere', $write, token => $old), '', 'a first token is admitted');
is(runs('elsewhere', $write, token => $old), '', 'and again');
$node->safe_psql('postgres', q{SELECT lease_break('ext')});
my $new = next_token('b');
is(runs('elsewhere', $write, token => $old), '', 'the old one, before the new holder has written');
is(runs('elsewhere', $write, token => $new), '', 'a larger one is admitted');
is(runs('elsewhere', $write, token => $old), 'LEASE', 'from then on the old one is refused');
is(runs('elsewhere', $write, token => $new), '', 'and the new one is not');
is($node->safe_psql('elsewhere', "SELECT string_agg(CASE token WHEN $old THEN 'old' ELSE 'new' END, ' ') FROM result"),
	'old old old new new', 'what came in, in this order');
# Another lease has another row.
(my $other = $write) =~ s/'job'/'job2'/;
is(runs('elsewhere', $other, token => $old), '', "the token of another lease is no matter");
# Two writers at the same time: the later one waits for the earlier one, and a late token is refused.
my $first = $node->background_psql('elsewhere', on_error_stop => 0);
$first->query_safe("BEGIN; SELECT admit('race', $old)");
is(runs('elsewhere', "SET lock_timeout = '100 ms'; SELECT admit('race', $new)"), '55P03', 'a write in the middle keeps the next tenure waiting');
$first->query_safe('COMMIT');
$first->query_safe("BEGIN; SELECT admit('race', $new)");
my ($out, $err) = ('', '');
my $late_one = IPC::Run::start([ 'psql', '-XAtq', '-v', 'VERBOSITY=sqlstate', $node->connstr('elsewhere'), '-c', "SELECT admit('race', $old)" ], '>', \$out, '2>', \$err);
$node->poll_query_until('elsewhere', q{SELECT count(*) > 0 FROM pg_locks WHERE NOT granted}) or die;
$first->query_safe('COMMIT');
$late_one->finish;
like($err, qr/LEASE/, 'a late writer waits, and is refused');
$first->quit;

# A row with the token in it.
is(runs('elsewhere', "$row; SELECT body FROM state WHERE token = $old", token => $old), 'new', 'a row with its token');
$node->safe_psql('elsewhere', "UPDATE state SET token = $new, body = 'newer'");
is(runs('elsewhere', "$row; SELECT body FROM state", token => $old), 'newer', 'a smaller one changes nothing');

# A file.
my ($script) = examples('fencing/put.sh');
SKIP:
{
	skip 'flock is not installed', 6 if system('flock --version >/dev/null 2>&1') != 0;
	my $file = $node->basedir . '/file';
	my $put = sub { return system('sh', '-c', "$script\nprintf %s \"\$3\" | put \"\$1\" \"\$2\"", 'sh', $file, @_) >> 8; };
	is($put->($old, 'old'), 0, 'a file: the first token');
	is($put->($new, 'new'), 0, 'a larger one');
	is($put->($old, 'late'), 75, 'a smaller one is refused');
	is(slurp_file($file), 'new', 'and has changed nothing');
	is($put->($new, 'newer'), 0, 'the same again');
	is(slurp_file($file), 'newer', 'is in the file');
}

Lease::Node::unhurt($node);
$node->stop;
done_testing();
