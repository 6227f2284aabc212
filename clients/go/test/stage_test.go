// Package test tests the library with real drivers. PGHOST, PGPORT and PGUSER name a server as
// test/harness/beside-server starts it. Each test has its own copy of a database with lease.
package test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/lib/pq"

	"lease"
)

const (
	patience    = time.Minute
	itsSessions = " FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_lease'"
)

var (
	background = context.Background()
	forever    = lease.Wait(lease.Forever)
	isHosted   = os.Getenv("HOSTED") != ""
	admin      *sql.DB
	template   = fmt.Sprint("go_", os.Getpid())
	databases  atomic.Int64
)

// A wrapper hides its driver from the library, as those for tracing do.
type wrapper struct{ pq.Driver }

func TestMain(m *testing.M) {
	if os.Getenv("LEASE_SOCKET_DIR") == "" {
		fmt.Println("These tests change their server. Run: ../../test/harness/beside-server go test ./...")
		os.Exit(1)
	}
	os.Setenv("PGSSLMODE", "disable")
	sql.Register("wrapper", wrapper{})
	admin = must(sql.Open("pgx/v5", "dbname=postgres"))
	must(admin.Exec("ALTER SYSTEM SET fsync = off")) // each database costs checkpoints
	must(admin.Exec("SELECT pg_reload_conf()"))
	must(admin.Exec("CREATE DATABASE " + template + " TEMPLATE " + os.Getenv("PGDATABASE")))
	defer admin.Exec("DROP DATABASE " + template)
	m.Run()
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// A stage is one test with one driver.
type stage struct {
	*testing.T
	driver, database, dsn string
	db                    *sql.DB
	leases                *lease.Leases

	mutex    sync.Mutex
	messages []string
}

// test runs the body for each of these drivers, by default for pgx 5 and lib/pq.
func test(t *testing.T, body func(*stage), drivers ...string) {
	t.Parallel()
	if drivers == nil {
		drivers = []string{"pgx/v5", "postgres"}
	}
	for _, driver := range drivers {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			s := &stage{T: t, driver: driver, database: fmt.Sprint(template, "_", databases.Add(1))}
			must(admin.Exec("CREATE DATABASE " + s.database + " STRATEGY file_copy TEMPLATE " + template))
			t.Cleanup(func() { must(admin.Exec("DROP DATABASE " + s.database + " WITH (FORCE)")) })
			s.dsn = "dbname=" + s.database + " "
			s.db = s.pool("")
			s.leases = s.open("")
			body(s)
		})
	}
}

var allDrivers = []string{"pgx/v5", "postgres", "wrapper"}

func (s *stage) open(dsn string, settings ...lease.Setting) *lease.Leases {
	leases := must(lease.OpenWith(s.driver, s.dsn+dsn, append(settings, lease.Log(s.note))...))
	s.Cleanup(leases.Close)
	return leases
}

// use makes these leases those of the test.
func (s *stage) use(leases *lease.Leases, err error) {
	s.leases = must(leases, err)
	s.Cleanup(leases.Close)
}

func (s *stage) pool(dsn string) *sql.DB {
	db := must(sql.Open(s.driver, s.dsn+dsn))
	s.Cleanup(func() { db.Close() })
	return db
}

func (s *stage) pgxpool(dsn string) *pgxpool.Pool {
	pool := must(pgxpool.New(background, s.dsn+dsn))
	s.Cleanup(pool.Close)
	return pool
}

func (s *stage) needsExtension() {
	if isHosted {
		s.Skip("this is about the extension")
	}
}

func (s *stage) note(message string) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.messages = append(s.messages, message)
}

func (s *stage) log() string {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return strings.Join(s.messages, "\n")
}

func (s *stage) exec(text string, values ...any) {
	s.Helper()
	_, err := s.db.Exec(text, values...)
	s.is(err, nil)
}

func (s *stage) query(text string, values ...any) string {
	s.Helper()
	var answer sql.NullString
	s.is(s.db.QueryRow(text, values...).Scan(&answer), nil)
	return answer.String
}

func (s *stage) state(name string) string {
	return s.query("SELECT min(state) FROM leases WHERE name = $1", name)
}

// begin opens a transaction that no loss ends.
func (s *stage) begin() *sql.Tx {
	tx := must(s.db.Begin())
	s.Cleanup(func() { tx.Rollback() })
	return tx
}

func (s *stage) equal(got any, expected string) {
	s.Helper()
	if fmt.Sprint(got) != expected {
		s.Fatalf("got %v, expected %s", got, expected)
	}
}

func (s *stage) contains(got any, part string) {
	s.Helper()
	if !strings.Contains(fmt.Sprint(got), part) {
		s.Fatalf("got %v, expected %s in it", got, part)
	}
}

func (s *stage) is(got, expected error) {
	s.Helper()
	if !errors.Is(got, expected) {
		s.Fatalf("got %v, expected %v; log: %s", got, expected, s.log())
	}
}

func (s *stage) until(isTrue func() bool) {
	s.Helper()
	for end := time.Now().Add(patience); !isTrue(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			s.Fatal("waited in vain; log:", s.log())
		}
	}
}

func (s *stage) await(condition string, values ...any) {
	s.Helper()
	s.until(func() bool { return s.query(condition, values...) == "true" })
}

func (s *stage) awaitLog(part string) {
	s.Helper()
	s.until(func() bool { return strings.Contains(s.log(), part) })
}

// awaitWaiters counts only the waiters that block, except on the hosted script, where they poll by default.
func (s *stage) awaitWaiters(count int) {
	s.Helper()
	s.await("SELECT count(*) = $1 FROM lease_waiters WHERE kind = 'acquire' AND (pid IS NOT NULL OR $2)", count, isHosted)
}

func (s *stage) awaitRenewal(name string) {
	s.Helper()
	s.await("SELECT renewed_at > $1::text::timestamptz FROM leases WHERE name = $2", s.query("SELECT now()::text"), name)
}

func (s *stage) disconnect() { s.exec("SELECT pg_terminate_backend(pid, 60000)" + itsSessions) }

func idle(context.Context, *lease.Lease) error { return nil }

func (s *stage) run(name string, options ...lease.Option) error {
	return s.leases.Run(background, name, time.Minute, idle, options...)
}

// start makes a call in a goroutine.
func start(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return result
}

// A job is a work that runs until end lets it return that error. end returns the result of Run.
type job struct {
	*lease.Lease
	ctx context.Context
	end func(error) error
}

func (s *stage) hold(name string, ttl time.Duration, options ...lease.Option) (held job) {
	s.Helper()
	began, ended := make(chan job), make(chan error, 1)
	result := start(func() error {
		return s.leases.Run(background, name, ttl, func(ctx context.Context, l *lease.Lease) error {
			began <- job{Lease: l, ctx: ctx}
			return <-ended
		}, options...)
	})
	select {
	case held = <-began:
	case err := <-result:
		s.Fatal(err)
	}
	s.Cleanup(func() { close(ended) })
	held.end = func(err error) error {
		ended <- err
		return <-result
	}
	return held
}

func sqlstate(err error) string {
	var refusal interface{ SQLState() string }
	if errors.As(err, &refusal) {
		return refusal.SQLState()
	}
	return fmt.Sprint(err)
}
