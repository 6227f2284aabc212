# The library for Go: the examples of its page do what the page says, as they are printed there. The drivers pgx
# and lib/pq tell the library about errors and cancelled statements in different ways.
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../harness/lib";

use Lease::Clients qw(password_rules);
use Lease::Node;
use Lease::Pages;
use Lease::Program;
use Lease::Queue;
use Lease::Relay;
use Lease::Session;
use PostgreSQL::Test::Utils;
use Test::More;

my $drivers = '/usr/share/gocode';
plan skip_all => '!!! Go or one of its drivers CANNOT BE HAD HERE'
  if !Lease::Clients::works('go', 'version') || grep { !-d "$drivers/src/github.com/$_" } qw(jackc/pgx lib/pq);

my $page = 'clients/go/README.md';
my @found = map { ($_->[0]) x (() = $_->[1] =~ /^```go$/mg) } sections($page);
is_deeply(\@found, [ ('Go library for lease') x 2, 'Write to the database', ('Lead a group of processes') x 2, 'Hand over to the next leader', 'Take several leases together' ], 'each example is run by this test');

my ($version) = text_of('META.json') =~ /^   "version": "(.*)",$/m;
is_deeply([ text_of($page) =~ /lease\@v([\d.]*\d)/g ], [ $version, $version, $version ], 'the page installs this version');

my $node = Lease::Node::make('go', hba_file => password_rules());
$node->safe_psql('postgres', q{CREATE DATABASE jobs; CREATE ROLE app LOGIN; CREATE ROLE secret LOGIN PASSWORD 'right'});
$node->safe_psql('jobs', q{
	CREATE EXTENSION lease;
	CREATE TABLE invoice (id int, is_sent bool DEFAULT false);
	CREATE TRIGGER fenced BEFORE UPDATE ON invoice FOR EACH STATEMENT EXECUTE FUNCTION lease_fenced('invoices')});
my $look = Lease::Session->connect($node, database => 'jobs');
local @ENV{qw(PGHOST PGPORT PGDATABASE PGUSER PGSSLMODE)} = ($node->host, $node->port, 'jobs', scalar getpwuid $>, 'disable');

my $dir = $node->basedir . '/gopath';
mkdir $_ or die "$_: $!" for $dir, "$dir/src";
symlink "$FindBin::Bin/../../clients/go/lease", "$dir/src/lease" or die $!;
local @ENV{qw(GOPATH GO111MODULE GOFLAGS)} = ("$dir:$drivers", 'off', '');

sub build
{
	my ($program, $text) = @_;
	mkdir "$dir/src/$program" or die $!;
	append_to_file("$dir/src/$program/main.go", $text);
	return command_ok([ 'go', 'build', '-o', "$dir/$program", $program ], "$program is built");
}

sub start { my ($program, @arguments) = @_; return start_program([ "$dir/$program", @arguments ]) }

command_ok([ 'go', 'test', 'lease' ], 'unit tests');

my ($function, $file) = examples($page, $found[0], 'go');
cmp_ok($function =~ tr/\n//, '<=', 10, 'the first example has at most ten lines');
build('report', "$file\n$function");
command_like([ 'gofmt', '-l', "$dir/src/report" ], qr/\A\z/, 'in the usual format');
my $report = start('report');
is(ends($report), 0, 'the first example ends well');
is($report->{out}, "page 1\npage 2\npage 3\n", 'and does the job');
$look->must(q{SELECT 1/lease_try('nightly-report', 'another', '1 min')::int});
$report = start('report');
is(ends($report), 1, 'not while another process does it');
like($report->{err}, qr/lease is not available: "nightly-report"$/, 'which it says');

my $rest = do { local $/; <DATA> };
$rest =~ s{^\@(\d) (.*)\@$}{(examples($page, $2, 'go'))[$1]}gme;
build('rest', $rest);

for my $driver (qw(pgx postgres))
{
	$look->must('DELETE FROM invoice');
	$look->must('INSERT INTO invoice SELECT generate_series(1, 3)');
	is(ends(start('rest', $driver, 'invoices')), 0, "$driver: fenced transactions");
	is($look->must('SELECT count(*) FROM invoice WHERE is_sent'), 3, 'they write');

	my $leader = start('rest', $driver, 'leader');
	prints($leader, out => qr/leads/);
	my $next = start('rest', $driver, 'leader');
	eventually($look, q{SELECT count(*) = 1 FROM lease_waiters WHERE name = 'leader'}) or die 'the next one does not wait';
	$look->must(q{SELECT lease_break('leader')});
	prints($leader, err => qr/ lost lease "leader": it has expired or was broken$/m);
	prints($next, out => qr/leads/);
	eventually($look, q{SELECT count(*) = 1 FROM lease_waiters WHERE name = 'leader'}) or die 'the first one does not wait';
	$_->{run}->signal('TERM') for $leader, $next;
	for ($leader, $next)
	{
		is(ends($_), 1, 'a signal ends the leader and the wait');
		is($_->{out} =~ s/^leads\n//gmr, "context canceled\n", 'by the context');
	}
	is($look->must(q{SELECT state FROM leases WHERE name = 'leader'}), 'free', 'and the lease is free');

	my $statement = start('rest', $driver, 'statement');
	eventually($look, qq{SELECT count(*) = 1 FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(50) -- $driver' AND state = 'active'}) or die 'it does not run';
	$look->must(q{SELECT lease_break('statement')});
	ends($statement);
	like($statement->{out}, qr/^lost lease "statement": it has expired/, 'a cancelled statement counts as the loss');

	my $transfer = start('rest', $driver, 'transfer');
	ends($transfer);
	is($transfer->{out}, "map[account-17:true account-42:true]\n", 'the example with two leases');

	my $several = start('rest', $driver, 'several');
	ends($several);
	is($several->{out}, <<~'END', 'several leases');
		lease is not available: "free", "several 1"
		a fence notices that one is broken: true
		lost lease "several 1", "several 2": it has expired or was broken
		the other one is renewed
		END
	is($look->must(q{SELECT count(*) FROM leases WHERE state <> 'free' AND name ~ 'several'}), 0, 'all are released');

	my $left = start('rest', $driver, 'left');
	ends($left);
	is($left->{out}, "true free\n" x 2, 'also during a renewal, and after the end of the connection') or diag($left->{err});

	my $note = start('rest', $driver, 'note');
	ends($note);
	is($note->{out}, "true true true lost lease \"note\": it has ended, or belongs to another role\n", 'notes');

	my $old = start('rest', $driver, 'replaced');
	prints($old, out => qr/leads\nleads\n/);
	$look->must(qq{CALL lease_acquire('replaced $driver', 'new', '1 min')});
	is(ends($old), 0, 'a leader steps down when its successor waits');

	my $hand_over = start('rest', $driver, 'hand over');
	ends($hand_over);
	is($hand_over->{out}, <<~'END', 'hand-over') or diag($hand_over->{err});
		no queue: false <nil>
		refused: 22023
		ended context: false context canceled
		successor: true <nil>
		again: false lost lease "given": it was handed over
		context canceled
		<nil> it's next
		broken: false lost lease "gone": it has ended, or belongs to another role
		cancelled: lost true
		several: false several leases cannot be handed over
		END
	unlike($hand_over->{err}, qr/lost lease "given"/, 'is not logged as a loss');

	my $all = start('rest', $driver, 'release all');
	ends($all);
	is($all->{out}, <<~'END', 'all leases of an owner are released');
		[] context canceled
		[] context deadline exceeded
		["NULL" "a,\"{b}\\\n'€"] <nil>
		[] <nil>
		END

	my $limits = start('rest', $driver, 'limits');
	ends($limits);
	is($limits->{out}, "context canceled\n", 'a context that has ended, and a ttl without end');
	is($look->must(q{SELECT count(*) FROM leases WHERE name = 'ended'}), 0, 'take no lease');

	my $logins = start('rest', $driver, 'logins');
	prints($logins, err => qr/could not acquire lease "login"/);
	$look->must('ALTER ROLE app LOGIN');
	is(ends($logins), 0, 'a refused login is repeated');
	is($logins->{out}, "28P01 28000 3D000\n", 'but not the first one');

	my $panic = start('rest', $driver, 'panic');
	ends($panic);
	is($panic->{out}, "released\n", 'a panic of the work releases the lease');
	is($look->must(q{SELECT count(*) FROM leases WHERE name = E'it''s \\\\ "$1" @. €' AND state = 'free'}), 1, 'with any name');
}

my $answers = start('rest', 'pgx', 'answers');
ends($answers);
is($answers->{out}, <<~'END', 'the answer to a hand-over comes after a renewal, or never') or diag($answers->{err});
	late: handed over true, lost false, Run fails false
	cut: handed over false, lost true, Run fails true
	silent: handed over false, lost true, Run fails true
	END
unlike($answers->{err}, qr/lost lease "late"/, 'the renewal logs no loss');

my $repeated = start('rest', 'postgres', 'repeated');
ends($repeated);
is($repeated->{out}, <<~'END', 'database/sql does not repeat a hand-over') or diag($repeated->{err});
	idle connection has ended: false <nil>
	no answer: lost true, owner next
	END

# The server vanishes, and the waiting client gets no message. pgx itself would notice it after an hour.
my ($relay, $port) = Lease::Relay::start($node);
$look->must(q{SELECT 1/lease_try('leader', 'another', '1 min')::int});
{
	local @ENV{qw(PGHOST PGPORT)} = ('127.0.0.1', $port);
	my $leader = start('rest', 'pgx', 'leader');
	eventually($look, q{SELECT count(*) = 1 FROM lease_waiters WHERE name = 'leader'}) or die 'it does not wait';
	kill USR2 => $relay;
	$look->must(q{SELECT pg_terminate_backend(pid, 10000) FROM lease_waiters WHERE name = 'leader'});
	ok(eventually($look, q{SELECT count(*) = 1 FROM lease_waiters WHERE name = 'leader'}), 'it waits again, over a new connection');
	$leader->{run}->signal('TERM');
	ends($leader);
}
kill TERM => $relay;

my $moved = start('rest', 'pgx', 'moved');
ends($moved);
is($moved->{out}, "<nil>\n42883 <nil>\n3F000 <nil>\n", 'the extension moves to another schema');

Lease::Node::unhurt($node);
$node->stop;
done_testing();

__DATA__
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"lease"
	"net"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v4"
	"github.com/jackc/pgx/v4/stdlib"
	"github.com/lib/pq"
)

var (
	leases *lease.Leases
	db     *sql.DB
)

func sendInvoices(ctx context.Context, tx *sql.Tx) error {
	_, err := tx.ExecContext(ctx, "UPDATE invoice SET is_sent = true")
	return err
}

func send(ctx context.Context) error {
@0 Write to the database@
	return err
}

func assignTasks(context.Context) { fmt.Println("leads") }

func leadGroup(ctx context.Context) error {
@0 Lead a group of processes@
}

@1 Lead a group of processes@

func runStatement(ctx context.Context) error {
	return leases.Run(ctx, "statement", 9*time.Second, func(ctx context.Context, _ *lease.Lease) error {
		_, err := db.ExecContext(ctx, "SELECT pg_sleep(50) -- "+os.Args[1])
		return err
	})
}

func query(text string, values ...any) (answer string) {
	if err := db.QueryRow(text, values...).Scan(&answer); err != nil {
		panic(err)
	}
	return answer
}

func await(condition string, values ...any) {
	for query(condition, values...) != "true" {
		time.Sleep(10 * time.Millisecond)
	}
}

func hasTokens(l *lease.Lease) map[string]bool {
	isRight := make(map[string]bool)
	for _, name := range l.Names {
		isRight[name] = query("SELECT token FROM leases WHERE name = $1 AND owner = $2", name, l.Owner) == fmt.Sprint(l.Tokens[name])
	}
	return isRight
}

func transfer(_ context.Context, l *lease.Lease) error {
	_, err := fmt.Println(hasTokens(l))
	return err
}

func transferMoney(ctx context.Context) error {
@0 Take several leases together@
	return err
}

func several(ctx context.Context) error {
	all := lease.Also("several 1")
	err := leases.Run(ctx, "several 2", time.Minute, func(ctx context.Context, l *lease.Lease) error {
		fmt.Println(leases.Run(ctx, "free", time.Minute, nil, all))
		query("SELECT lease_break('several 1')")
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		fmt.Println("a fence notices that one is broken:", errors.Is(l.Fence(ctx, tx), lease.ErrLost))
		return nil
	}, all)
	if !errors.Is(err, lease.ErrLost) {
		return err
	}
	err = leases.Run(ctx, "several 2", 6*time.Second, func(ctx context.Context, l *lease.Lease) error {
		query("SELECT lease_break('several 1')")
		<-ctx.Done()
		fmt.Println(l.Err())
		await("SELECT renewed_at > $1 FROM leases WHERE name = 'several 2'", query("SELECT now()::text"))
		fmt.Println("the other one is renewed")
		return nil
	}, all, lease.Wait(lease.Forever))
	if !errors.Is(err, lease.ErrLost) {
		return err
	}
	return nil
}

// The session of the lease whose owner is $1
const itsSession = " FROM pg_stat_activity WHERE strpos(query, $1) > 0"

func releaseLeft(ctx context.Context) error {
	delayRenewal := func(l *lease.Lease) {
		tx, _ := db.Begin()
		if _, err := tx.Exec("SELECT lease_renew($1, $2, '9 s')", l.Names[1], l.Owner); err != nil {
			panic(err)
		}
		await("SELECT count(*) > 0"+itsSession+" AND wait_event_type = 'Lock'", l.Owner)
		time.AfterFunc(100*time.Millisecond, func() { tx.Rollback() })
	}
	disconnect := func(l *lease.Lease) { query("SELECT pg_terminate_backend(pid, 10000)"+itsSession, l.Owner) }
	for i, disturb := range []func(*lease.Lease){delayRenewal, disconnect} {
		name := fmt.Sprint("left ", os.Args[1], i)
		err := leases.Run(ctx, name, 9*time.Second, func(ctx context.Context, l *lease.Lease) error {
			query("SELECT lease_break('broken')")
			defer disturb(l)
			return l.SetNote(ctx, db, "notices the loss")
		}, lease.Also("broken"))
		fmt.Println(errors.Is(err, lease.ErrLost), query("SELECT state FROM leases WHERE name = $1", name))
	}
	return nil
}

func setNotes(ctx context.Context) error {
	err := leases.Run(ctx, "note", time.Minute, func(ctx context.Context, l *lease.Lease) error {
		for _, note := range []string{`it's 40 % \ "$1" @. €`, `{"address": "10.0.0.7:8080"}`, ""} {
			if err := l.SetNote(ctx, db, note); err != nil {
				return err
			}
			fmt.Print(query("SELECT note FROM leases WHERE name = 'note'") == note, " ")
		}
		query("SELECT lease_break('note')")
		return l.SetNote(ctx, db, "late")
	})
	fmt.Println(err)
	return nil
}

var stopping atomic.Bool

@0 Hand over to the next leader@

func stepDown(ctx context.Context) error {
	stopping.Store(true)
	return leases.Run(ctx, "replaced "+os.Args[1], time.Minute, leadUntilReplaced)
}

func handOver(ctx context.Context) error {
	try := func(ctx context.Context, l *lease.Lease, title, successor string) {
		isOver, err := l.HandOver(ctx, db, successor)
		fmt.Println(title+":", isOver, err)
	}
	err := leases.Run(ctx, "given", time.Minute, func(ctx context.Context, l *lease.Lease) error {
		try(ctx, l, "no queue", "")
		_, err := l.HandOver(ctx, db, strings.Repeat("x", 5000))
		fmt.Println("refused:", err.(interface{ SQLState() string }).SQLState())
		ended, end := context.WithCancel(ctx)
		end()
		try(ended, l, "ended context", "next")
		try(ctx, l, "successor", "it's next")
		try(ctx, l, "again", "next")
		fmt.Println(ctx.Err())
		return ctx.Err()
	})
	fmt.Println(err, query("SELECT owner FROM leases WHERE name = 'given'"))
	query("SELECT lease_break('given')")
	leases.Run(ctx, "gone", time.Minute, func(ctx context.Context, l *lease.Lease) error {
		query("SELECT lease_break('gone')")
		try(ctx, l, "broken", "next")
		return nil
	})
	// The client cannot tell this error from a cancel that comes during the commit.
	leases.Run(ctx, "cancelled "+os.Args[1], time.Minute, func(_ context.Context, l *lease.Lease) error {
		tx, _ := db.Begin()
		defer tx.Rollback()
		if err := l.Fence(ctx, tx); err != nil {
			panic(err)
		}
		limited, _ := sql.Open(os.Args[1], "statement_timeout=200")
		_, err := l.HandOver(ctx, limited, "next")
		fmt.Println("cancelled: lost", errors.Is(err, lease.ErrLost))
		return nil
	})
	return leases.Run(ctx, "one", time.Minute, func(ctx context.Context, l *lease.Lease) error {
		try(ctx, l, "several", "next")
		return nil
	}, lease.Also("two"))
}

// A disturbedConn calls a function before it passes on the answer to a hand-over.
type disturbedConn struct {
	net.Conn
	disturb func() error
}

func (c disturbedConn) Read(data []byte) (int, error) {
	size, err := c.Conn.Read(data)
	if text := string(data[:size]); strings.Contains(text, "handed over") && !strings.Contains(text, "not handed over") {
		if err := c.disturb(); err != nil {
			return 0, err
		}
	}
	return size, err
}

func disturbAnswers(ctx context.Context) error {
	run := func(name string, ttl time.Duration, disturb func(owner string) error) {
		err := leases.Run(ctx, name, ttl, func(_ context.Context, l *lease.Lease) error {
			config, _ := pgx.ParseConfig("")
			config.DialFunc = func(_ context.Context, network, address string) (net.Conn, error) {
				conn, err := net.Dial(network, address)
				return disturbedConn{conn, func() error { return disturb(l.Owner) }}, err
			}
			isOver, err := l.HandOver(ctx, stdlib.OpenDB(*config), "next")
			fmt.Printf("%s: handed over %v, lost %v, ", name, isOver, errors.Is(err, lease.ErrLost))
			return nil
		})
		fmt.Println("Run fails", err != nil)
	}
	run("late", 9*time.Second, func(owner string) error {
		await("SELECT count(*) > 0"+itsSession+" AND query ~ 'lease_renew' AND state = 'idle'", owner)
		time.Sleep(100 * time.Millisecond) // for the library to read the answer to the renewal
		return nil
	})
	run("cut", time.Minute, func(string) error { return net.ErrClosed })
	run("silent", 3*time.Second, func(string) error { select {} })
	return nil
}

// A disturbedDialer makes a disturbedConn for lib/pq.
type disturbedDialer func() error

func (d disturbedDialer) Dial(network, address string) (net.Conn, error) {
	return d.DialTimeout(network, address, 0)
}

func (d disturbedDialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, timeout)
	return disturbedConn{conn, d}, err
}

// After the commit, the connection ends. New sessions are read-only, like those of a standby.
func refuseRepetition(ctx context.Context) error {
	connector, _ := pq.NewConnector("application_name=repeated")
	connector.Dialer(disturbedDialer(func() error {
		if _, err := db.Exec("ALTER DATABASE jobs SET default_transaction_read_only = on"); err != nil {
			panic(err)
		}
		return io.EOF
	}))
	defer db.Exec("ALTER DATABASE jobs RESET default_transaction_read_only")
	pool := sql.OpenDB(connector)
	leases.Run(ctx, "repeated", time.Minute, func(ctx context.Context, l *lease.Lease) error {
		pool.Ping()
		query("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE application_name = 'repeated'")
		isOver, err := l.HandOver(ctx, pool, "")
		fmt.Println("idle connection has ended:", isOver, err)
		_, err = l.HandOver(ctx, pool, "next")
		fmt.Printf("no answer: lost %v, owner %s\n", errors.Is(err, lease.ErrLost), query("SELECT owner FROM leases WHERE name = 'repeated'"))
		return nil
	})
	return nil
}

func releaseAll(ctx context.Context) error {
	release := func(ctx context.Context, owner string) {
		names, err := leases.ReleaseAll(ctx, owner)
		fmt.Printf("%q %v\n", names, err)
	}
	const owner = `it's \ dead`
	query("SELECT lease_try('NULL', $1, '1 min') AND lease_try($2, $1, '1 min')", owner, "a,\"{b}\\\n'€")
	ended, end := context.WithCancel(ctx)
	end()
	release(ended, owner)

	fenced := "fenced " + os.Args[1]
	query("SELECT lease_try($1, $1, '1 min')", fenced)
	tx, _ := db.Begin()
	defer tx.Rollback()
	if _, err := tx.Exec("SELECT lease_fence($1, lease_token($1, $1))", fenced); err != nil {
		return err
	}
	short, end := context.WithTimeout(ctx, 200*time.Millisecond)
	defer end()
	release(short, fenced)

	release(ctx, owner)
	release(ctx, owner)
	return nil
}

func limits(ctx context.Context) error {
	ended, end := context.WithCancel(ctx)
	work := func(ctx context.Context, _ *lease.Lease) error { return ctx.Err() }
	if err := leases.Run(ctx, "limits", lease.Forever, work); err != nil {
		return err
	}
	end()
	fmt.Println(leases.Run(ended, "ended", time.Second, work))
	return nil
}

func logIn(ctx context.Context) error {
	open := func(settings string) *lease.Leases {
		leases, _ := lease.Open(os.Args[1], settings)
		return leases
	}
	run := func(leases *lease.Leases) error {
		return leases.Run(ctx, "login", time.Minute, func(context.Context, *lease.Lease) error { return nil }, lease.Wait(lease.Forever))
	}
	var states []string
	for _, settings := range []string{"user=secret password=wrong", "user=nobody", "dbname=missing"} {
		var refusal interface{ SQLState() string }
		errors.As(run(open(settings)), &refusal)
		states = append(states, refusal.SQLState())
	}
	fmt.Println(strings.Join(states, " "))
	later := open("user=app")
	if err := run(later); err != nil {
		return err
	}
	later.Close()
	if _, err := db.Exec("ALTER ROLE app NOLOGIN"); err != nil {
		return err
	}
	return run(later)
}

func panics(ctx context.Context) (err error) {
	var held *lease.Lease
	defer func() {
		if recover() != nil && errors.Is(held.Err(), lease.ErrLost) {
			err = errors.New("released")
		}
	}()
	return leases.Run(ctx, `it's \ "$1" @. €`, time.Minute, func(_ context.Context, l *lease.Lease) error {
		held = l
		panic("the work fails")
	})
}

func move(ctx context.Context) error {
	run := func() error {
		return leases.Run(ctx, "moved", time.Minute, func(context.Context, *lease.Lease) error { return nil })
	}
	fmt.Println(run())
	for _, change := range []string{
		"DROP EXTENSION lease CASCADE; CREATE SCHEMA other; CREATE EXTENSION lease SCHEMA other",
		"DROP SCHEMA other CASCADE; CREATE EXTENSION lease SCHEMA public",
	} {
		if _, err := db.Exec(change); err != nil {
			return err
		}
		var refusal interface{ SQLState() string }
		errors.As(run(), &refusal)
		fmt.Println(refusal.SQLState(), run())
	}
	return nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	leases, _ = lease.Open(os.Args[1], "")
	db, _ = sql.Open(os.Args[1], "")
	parts := map[string]func(context.Context) error{"invoices": send, "leader": leadGroup, "statement": runStatement, "panic": panics, "moved": move,
		"transfer": transferMoney, "several": several, "left": releaseLeft, "note": setNotes, "limits": limits, "logins": logIn,
		"replaced": stepDown, "hand over": handOver, "answers": disturbAnswers, "repeated": refuseRepetition, "release all": releaseAll}
	if err := parts[os.Args[2]](ctx); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}
