package test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"lease"
	"leasetests/examples"
)

func (s *stage) forbiddenHook(context.Context, *pgx.Conn) error {
	s.Error("the library has checked out a connection")
	return nil
}

// useHookedPool opens the leases of the test as the example does, beside a pgxpool with a hook.
func (s *stage) useHookedPool(dsn string, configure func(*pgxpool.Config)) *pgxpool.Pool {
	config := must(pgxpool.ParseConfig(s.dsn + dsn))
	config.PrepareConn = func(context.Context, *pgx.Conn) (bool, error) { return true, nil }
	configure(config)
	pool := must(pgxpool.NewWithConfig(background, config))
	s.Cleanup(pool.Close)
	s.use(examples.OpenLeases(pool))
	return pool
}

func TestResetSessionOfTheFallbackIsNotCalled(t *testing.T) {
	test(t, func(s *stage) {
		pool := sql.OpenDB(stdlib.GetConnector(*must(pgx.ParseConfig(s.dsn)), stdlib.OptionResetSession(s.forbiddenHook)))
		defer pool.Close()
		s.is(pool.Ping(), nil) // the hook sees only connections that are reused
		s.leases = s.open("", lease.Fallback(pool))
		s.is(s.run("job"), nil)
	}, "pgx/v5")
}

func TestPoolWithAHookLendsWhileNewConnectionsFail(t *testing.T) {
	test(t, func(s *stage) {
		role := s.role("")
		pool := s.useHookedPool("user="+role, func(*pgxpool.Config) {})
		s.is(pool.Ping(background), nil)
		s.exec("ALTER ROLE " + role + " NOLOGIN")
		s.is(s.run("job"), nil)
	}, "pgx/v5")
}

func TestHookThatPanicsWhileNewConnectionsFailIsCalledOnce(t *testing.T) {
	test(t, func(s *stage) {
		var calls atomic.Int64
		role := s.role("")
		hook := stdlib.OptionResetSession(func(context.Context, *pgx.Conn) error {
			calls.Add(1)
			panic("no tenant")
		})
		pool := sql.OpenDB(stdlib.GetConnector(*must(pgx.ParseConfig(s.dsn + "user=" + role)), hook))
		defer pool.Close()
		first, second := must(pool.Conn(background)), must(pool.Conn(background))
		first.Close()
		second.Close()
		s.leases = s.open("user="+role, lease.Fallback(pool))
		s.exec("ALTER ROLE " + role + " NOLOGIN")
		s.equal(sqlstate(s.run("job")), "28000")
		s.until(func() bool {
			return strings.Contains(s.log(), "uses only its own connections, because the pool's checkout hook panicked: no tenant")
		})
		s.exec("ALTER ROLE " + role + " LOGIN")
		s.is(s.run("job", forever), nil)
		s.equal(calls.Load(), "1")
	}, "pgx/v5")
}

func TestPoolWithAHookLendsIfItNeedsTheWholeLimit(t *testing.T) {
	test(t, func(s *stage) {
		pool := s.useHookedPool("pool_max_conns=3 user="+s.role("CONNECTION LIMIT 3"), func(*pgxpool.Config) {})
		s.is(s.run("job"), nil)
		held := s.hold("job", time.Hour)
		s.until(func() bool { return pool.Stat().AcquiredConns() == 1 })
		s.is(held.end(nil), nil)
	}, "pgx/v5")
}

func TestPoolWithAHookIsFollowedToItsNewRole(t *testing.T) {
	test(t, func(s *stage) {
		var user atomic.Value
		user.Store("app")
		next := s.role("")
		pool := s.useHookedPool("", func(config *pgxpool.Config) {
			config.BeforeConnect = func(_ context.Context, config *pgx.ConnConfig) error {
				config.User = user.Load().(string)
				return nil
			}
		})
		leader := s.hold("leader", time.Hour)
		user.Store(next)
		pool.Reset()
		s.is(pool.Ping(background), nil)
		held := s.hold("job", time.Hour)
		s.is(pgx.BeginFunc(background, pool, func(tx pgx.Tx) error { return lease.FencePgx(background, held.Lease, tx) }), nil)
		s.is(held.end(nil), nil)
		s.is(leader.end(nil), nil)
	}, "pgx/v5")
}

// A rollbackConnector isolates a test by keeping each connection in a transaction that is never committed.
type rollbackConnector struct{ stage *stage }

func (c rollbackConnector) Driver() driver.Driver { return c.stage.db.Driver() }

func (c rollbackConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Driver().Open(c.stage.dsn)
	if err == nil {
		_, err = conn.(driver.ExecerContext).ExecContext(ctx, "BEGIN; INSERT INTO fixtures DEFAULT VALUES", nil)
	}
	return conn, err
}

func TestTransactionOfAConnectorIsReportedButNotCommitted(t *testing.T) {
	test(t, func(s *stage) {
		s.exec("CREATE TABLE fixtures ()")
		s.use(lease.OpenConnector(rollbackConnector{s}, lease.Log(s.note)))
		s.is(s.run("job"), nil)
		s.equal(s.query("SELECT count(*) FROM fixtures"), "0")
		s.awaitLog("open transaction")
	}, allDrivers...)
}

func TestTransactionOnABorrowedConnectionIsNotCommitted(t *testing.T) {
	test(t, func(s *stage) {
		pool := s.pool("")
		must(pool.Exec("BEGIN; CREATE TABLE draft ()"))
		s.use(lease.OpenDB(pool))
		s.is(s.run("job"), nil)
		s.equal(s.query("SELECT to_regclass('draft') IS NULL"), "true")
	})
}
