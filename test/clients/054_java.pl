# The library in clients/java: the examples of its README and of doc/migrating.md, and its tests.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use IPC::Run;
use Lease::Clients qw(password_rules);
use Lease::Node;
use Lease::Pages;
use Lease::Program;
use Lease::Queue;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

plan skip_all => '!!! Java or its driver CANNOT BE HAD HERE' if !-e $Lease::Clients::jdbc || !Lease::Clients::works('javac', '-J-XX:-UsePerfData', '-version');

my $page = 'clients/java/README.md';
my @found = map { $_->[1] =~ /^```java$/m ? $_->[0] : () } sections($page);
is_deeply(\@found, [ 'Java library for lease', 'Write to the database', 'Lead a group of processes', 'Hand over to the next leader', 'Take several leases together', 'End a long statement' ], 'this test runs each example');

my ($version) = text_of('META.json') =~ /^   "version": "(.*)",$/m;
like(text_of($page), qr/ -Dversion=\Q$version\E /, 'Maven installs this version');

my $node = Lease::Node::make('java', listen_addresses => '127.0.0.1', hba_file => password_rules());
$node->safe_psql('postgres', q{CREATE DATABASE jobs; CREATE ROLE app LOGIN; CREATE ROLE secret LOGIN PASSWORD 'right'});
$node->safe_psql('jobs', q{
	CREATE EXTENSION lease;
	CREATE TABLE invoice (id int, is_sent bool DEFAULT false);
	INSERT INTO invoice SELECT generate_series(1, 3);
	GRANT ALL ON invoice TO app;
	CREATE TRIGGER fenced BEFORE UPDATE ON invoice FOR EACH STATEMENT EXECUTE FUNCTION lease_fenced('invoices');
	CREATE MATERIALIZED VIEW sales AS SELECT pg_sleep(50)::text WITH NO DATA;
	CREATE TABLE shedlock (name varchar(64) PRIMARY KEY, lock_until timestamp NOT NULL, locked_at timestamp NOT NULL, locked_by varchar(255) NOT NULL);
	GRANT SELECT, INSERT, UPDATE ON shedlock TO app});
my $look = Lease::Session->connect($node, database => 'jobs');
my $url = sprintf 'jdbc:postgresql://127.0.0.1:%s/jobs?user=%s', $node->port, scalar getpwuid $>;

my $dir = $node->basedir . '/built';
my $library = "$FindBin::Bin/../../clients/java";
mkdir $dir or die $!;
my $is_built = IPC::Run::run([ 'make', '-C', $library, 'test', "BUILD=$dir" ], '<', \undef, '>&', \my $log);
ok($is_built, 'the library and its tests are built') or diag($log);

# The URL in the first example names neither host nor port. The driver takes them from this file.
mkdir "$dir/$_" or die $! for qw(driver driver/org driver/org/postgresql);
append_to_file("$dir/driver/org/postgresql/driverconfig.properties", 'PGHOST=127.0.0.1' . "\nPGPORT=" . $node->port . "\n");
my $path = "$dir/pg-lease.jar:$dir/test:$dir/driver:$dir:$Lease::Clients::jdbc";
my @java = ('java', '-XX:TieredStopAtLevel=1', '-XX:-UsePerfData', '-cp', $path);

# Starts a program with these arguments of java.
sub start { return start_program([ @java, @_ ], 300) }

my ($lines, $file) = examples($page, $found[0], 'java');
cmp_ok($lines =~ tr/\n//, '<=', 10, 'the first example has at most ten lines');
append_to_file("$dir/Report.java", $file =~ s{// Paste here\.}{$lines}r);
my $report = start("$dir/Report.java");
is(ends($report), 0, 'the first example ends well') or diag($report->{err});
is($report->{out}, "page 1\npage 2\npage 3\n", 'and does the job');
$look->must(q{SELECT 1/lease_try('nightly-report', 'another', '1 min')::int});
$report = start("$dir/Report.java");
ends($report);
is($report->{out}, "another process does the job\n", 'not while another process does it');

# The other examples are parts of this program.
my $shedlock = 'ShedLock in a Spring application';
my $rest = do { local $/; <DATA> };
$rest =~ s{^\@(.*)\@$}{(examples($1 eq $shedlock ? 'doc/migrating.md' : $page, $1, 'java'))[0]}gme;
append_to_file("$dir/Rest.java", $rest);
$is_built = IPC::Run::run([ 'javac', '-J-XX:-UsePerfData', '-Xlint:all', '-Werror', '-cp', $path, '-d', $dir, "$dir/Rest.java" ], '>&', \$log);
ok($is_built, 'the other examples are correct') or diag($log);

my $invoices = start('Rest', 'invoices', $url);
is(ends($invoices), 0, 'fenced transactions') or diag($invoices->{err});
is($look->must('SELECT count(*) FROM invoice WHERE is_sent'), 3, 'they write');

my $transfer = start('Rest', 'transfer', $url);
is(ends($transfer), 0, 'a transaction with two leases') or diag($transfer->{err});
is($transfer->{out}, "17 to 42: 2 fences\n", 'fences both');

my $leader = start('Rest', 'leader', $url);
prints($leader, out => qr/leads/);
my $next = start('Rest', 'leader', $url);
eventually($look, q{SELECT count(*) = 1 FROM lease_waiters WHERE name = 'leader'}) or die 'the next one does not wait';
$look->must(q{SELECT lease_break('leader')});
prints($leader, err => qr/^lost lease "leader": /m);
prints($next, out => qr/leads/);
$_->{run}->kill_kill for $leader, $next;

my $old = start('Rest', 'replaced', $url);
prints($old, out => qr/leads\nleads\n/);
$look->must(q{CALL lease_acquire('scheduler', 'new', '1 min')});
is(ends($old), 0, 'a leader steps down when its successor waits') or diag($old->{err});

my $statement = start('Rest', 'statement', $url);
eventually($look, q{SELECT count(*) = 1 FROM pg_stat_activity WHERE query ~ '^REFRESH' AND state = 'active'}) or die 'it does not run';
$look->must(q{SELECT lease_break('statement')});
is(ends($statement), 0, 'a long statement ends');
is($statement->{out}, "cancelled\n", 'when the lease is lost');

$look->must(q{INSERT INTO shedlock SELECT 'running', now + '1 min', now - interval '1 h', 'old' FROM timezone('UTC', now()) AS now});
my ($begin, $end) = examples('doc/migrating.md', $shedlock, 'sql');
is($node->safe_psql('jobs', $begin), 'running', 'ShedLock: the task that runs has the lease');
my $change = q{SET ROLE app; UPDATE shedlock SET lock_until = timezone('UTC', now()) + '%s' WHERE name = 'running' RETURNING name};
is($node->safe_psql('jobs', sprintf $change, '1 h'), 'running', 'an old node extends it, as another role than the owner of the table');
is($node->safe_psql('jobs', sprintf $change, $_), 'running', "also to $_") for '1 min', '2 min';
is($node->safe_psql('jobs', sprintf $change, '0'), 'running', 'and unlocks it');
ok(eventually($look, q{SELECT state = 'free' FROM leases WHERE name = 'running'}), 'the next run need not wait');
my $lock = q{INSERT INTO public.shedlock SELECT 'path', now + '1 min', now, 'old' FROM timezone('UTC', now()) AS now RETURNING name};
is($node->safe_psql('jobs', "SET ROLE app; SET search_path = ''; $lock"), 'path', 'the search_path of an old node does not matter');
my $tests = start('pg_lease.Tests', $url);
is(ends($tests), 0, 'the tests end well');
my @results = $tests->{out} =~ /^(ok|not ok) (.*)$/mg;
while (my ($result, $name) = splice @results, 0, 2)
{
	is($result, 'ok', $name);
}
unlike($tests->{out}, qr/^not ok|^\z/m, 'all have run') or diag($tests->{err});
unlike($tests->{err}, qr/lost lease "given/, 'a hand-over is not logged as a loss');
my $task = start('Rest', 'task', $url);
is(ends($task), 0, 'a task with the bean of the example') or diag($task->{err});
is($task->{out}, "task\n", 'has a lease');
is($node->safe_psql('jobs', $end), '', 'the table is removed at the end');

Lease::Node::unhurt($node);
$node->stop;
done_testing();

__DATA__
import java.sql.*;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import net.javacrumbs.shedlock.core.*;
import pg_lease.*;

class Rest {
    @interface Bean {}
    @interface Value { String value(); }

    static volatile boolean stopping;

    static boolean sendNextInvoice(Connection db) throws SQLException {
        try (Statement statement = db.createStatement()) {
            return statement.executeUpdate("UPDATE invoice SET is_sent = true WHERE id = (SELECT min(id) FROM invoice WHERE NOT is_sent)") > 0;
        }
    }

    static void lead() { System.out.println("leads"); }

    static void sendInvoices(Leases leases, Connection db) throws Exception {
@Write to the database@
    }

    static void transfer(Connection db, int from, int to) throws SQLException {
        try (ResultSet fences = db.createStatement().executeQuery("SELECT count(*) FROM lease_waiters WHERE kind = 'fence'")) {
            fences.next();
            System.out.println(from + " to " + to + ": " + fences.getInt(1) + " fences");
        }
    }

    static void transferMoney(Leases leases, Connection db) throws Exception {
@Take several leases together@
    }

    static void leadGroup(Leases leases) throws Exception {
@Lead a group of processes@
    }

    static void stepDown(Leases leases, Connection db) throws Exception {
        stopping = true;
@Hand over to the next leader@
    }

    static void refresh(Lease lease, Connection db) throws SQLException {
@End a long statement@
    }

@ShedLock in a Spring application@

    public static void main(String[] arguments) throws Exception {
        String url = arguments[1];
        Leases leases = new Leases(url, null, null);
        try (Connection db = DriverManager.getConnection(url)) {
            switch (arguments[0]) {
                case "invoices":
                    sendInvoices(leases, db);
                    db.setReadOnly(true); // fails if a transaction is open
                    break;
                case "transfer": transferMoney(leases, db); break;
                case "leader": leadGroup(leases); break;
                case "replaced": stepDown(leases, db); break;
                case "task":
                    LockProvider provider = new Rest().lockProvider(url, null, null);
                    SimpleLock lock = provider.lock(new LockConfiguration(Instant.now(), "task", Duration.ofMinutes(1), Duration.ZERO)).get();
                    System.out.println(LeaseLockProvider.lease().name());
                    lock.unlock();
                    break;
                default:
                    try (Lease lease = leases.acquire("statement", Duration.ofSeconds(9))) {
                        refresh(lease, db);
                    } catch (SQLException error) {
                        System.out.println(error.getSQLState().equals("57014") ? "cancelled" : error.toString());
                    }
            }
        }
    }
}
