package test

import (
	"context"
	"database/sql"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"lease"
	"leasetests/examples"
)

func TestRequestsThatFillAPgxpoolTakeLeasesWithItsHooks(t *testing.T) {
	test(t, func(s *stage) {
		config := must(pgxpool.ParseConfig(s.dsn + "user=secret pool_max_conns=4"))
		config.BeforeConnect = func(_ context.Context, config *pgx.ConnConfig) error {
			if config.RuntimeParams["lock_timeout"] != "" {
				s.Error("the hook sees what it has set for another login")
			}
			config.Password, config.RuntimeParams["lock_timeout"] = "right", "1h"
			return nil
		}
		config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
			_, err := conn.Exec(ctx, "SET application_name = hooked")
			return err
		}
		pool := must(pgxpool.NewWithConfig(background, config))
		defer pool.Close()
		s.use(examples.OpenLeases(pool))
		var requests sync.WaitGroup
		requests.Add(4)
		s.crowd(4, func(name string) error {
			return pgx.BeginFunc(background, pool, func(pgx.Tx) error {
				requests.Done()
				requests.Wait()
				return s.run(name)
			})
		})
		s.equal(s.query("SELECT count(*) > 4 AND bool_and(application_name = 'hooked') FROM pg_stat_activity"+
			" WHERE datname = current_database() AND usename = 'secret' AND application_name <> ''"), "true")
	}, "pgx/v5")
}

func TestFallbackLendsIfTheServerRefusesAConnection(t *testing.T) {
	test(t, func(s *stage) {
		user := "user=" + s.role("CONNECTION LIMIT 1")
		pool := s.pool(user)
		pool.SetMaxOpenConns(1)
		s.is(pool.Ping(), nil)
		s.leases = s.open(user)
		s.equal(sqlstate(s.run("job")), "53300")

		s.leases = s.open(user, lease.Fallback(pool))
		s.exec("SELECT lease_try('job', 'other', '0.5 s')")
		held := s.hold("job", 6*time.Second, forever)
		s.awaitRenewal("job")
		s.is(held.end(s.run("inner")), nil)
		s.until(func() bool { return pool.Stats().InUse == 0 }) // the background may have it for a moment
	})
}

// fill takes each connection that is or becomes free, until stop.
func (s *stage) fill(pool *sql.DB) (stop func()) {
	ctx, stop := context.WithCancel(background)
	for range 8 {
		go func() {
			if conn, err := pool.Conn(ctx); err == nil {
				<-ctx.Done()
				conn.Close()
			}
		}()
	}
	s.until(func() bool { return pool.Stats().WaitCount > 4 })
	return stop
}

func TestWaiterLeavesAConnectionToCallsWhileThePoolIsFull(t *testing.T) {
	test(t, func(s *stage) {
		pool := s.pool("")
		pool.SetMaxOpenConns(4)
		other := s.hold("job", time.Hour)
		s.use(lease.OpenDB(pool, lease.Log(s.note)))
		waiter := start(func() error { return s.run("job", forever) })
		s.awaitWaiters(1)
		defer s.fill(pool)()
		s.is(s.run("free"), nil)
		s.is(other.end(nil), nil)
		s.is(<-waiter, nil)
		s.equal(s.state("job")+s.log(), "free")
	}, allDrivers...)
}

func TestWaiterBorrowsASingleConnectionOfAPgxpool(t *testing.T) {
	test(t, func(s *stage) {
		s.needsExtension() // With the default settings, waiters on the hosted script never block.
		pool, other := s.pgxpool("pool_max_conns=2"), s.hold("job", time.Hour)
		s.use(lease.OpenConnector(stdlib.GetPoolConnector(pool)))
		waiter := start(func() error { return s.run("job", forever) })
		s.awaitWaiters(1)
		s.equal(pool.Stat().AcquiredConns(), "1")
		s.is(other.end(nil), nil)
		s.is(<-waiter, nil)
		s.equal(pool.Stat().AcquiredConns(), "0")
	}, "pgx/v5")
}

func TestSlowRenewalCostsNoConnectionOfAFullPool(t *testing.T) {
	test(t, func(s *stage) {
		pool := s.pool("application_name=pg_lease")
		pool.SetMaxOpenConns(2)
		s.use(lease.OpenDB(pool, lease.Log(s.note)))
		held, tx := s.hold("job", 9*time.Second), s.begin()
		defer s.fill(pool)()
		must(tx.Exec("LOCK dist_lock"))
		s.awaitLog(`could not renew lease "job"`)
		s.is(tx.Rollback(), nil)
		s.awaitRenewal("job")
		s.is(held.end(nil), nil)
		s.equal(s.state("job"), "free")
	})
}
