package test

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	"lease"
)

// useFallback gives the leases of the test a role with that CONNECTION LIMIT, and returns their pool.
func (s *stage) useFallback(limit, poolSize int, settings ...lease.Setting) *sql.DB {
	user := "user=" + s.role(fmt.Sprint("CONNECTION LIMIT ", limit))
	pool := s.pool(user)
	pool.SetMaxOpenConns(poolSize)
	s.leases = s.open(user, append(settings, lease.Fallback(pool))...)
	return pool
}

// checkOut takes that many connections from the pool, and returns a function that puts them back.
func checkOut(pool *sql.DB, count int) (putBack func()) {
	var conns []*sql.Conn
	for range count {
		conns = append(conns, must(pool.Conn(background)))
	}
	return func() {
		for _, conn := range conns {
			conn.Close()
		}
	}
}

func TestWaitsBesideASmallPoolLogInIfTheLimitHasRoom(t *testing.T) {
	t.Parallel()
	for _, poolSize := range []int{2, 0} {
		t.Run(fmt.Sprint("size ", poolSize), func(t *testing.T) {
			test(t, func(s *stage) {
				pool := s.useFallback(50, poolSize, lease.Waits(4))
				waiters := make(map[*job]<-chan error)
				for i := range 4 {
					held := s.hold(fmt.Sprint(i), time.Hour)
					waiters[&held] = start(func() error { return s.run(held.Name, forever) })
				}
				s.awaitWaiters(4)
				for held, waiter := range waiters {
					s.equal(must(held.HandOver(background, pool, "")), "true")
					s.is(held.end(nil), nil)
					s.is(<-waiter, nil)
				}
			})
		})
	}
}

func TestWaitsLeaveThePoolItsPartOfALimitThatOthersShare(t *testing.T) {
	test(t, func(s *stage) {
		s.needsExtension() // With the default settings, waiters on the hosted script never block.
		s.exec("CREATE EXTENSION pg_stat_statements")
		pool, others := s.useFallback(6, 3), s.pool("user="+s.database)
		putBack := checkOut(others, 3)
		held := s.hold("job", time.Hour)
		waiter := start(func() error { return s.run("job", forever) })
		s.await(`SELECT sum(calls) > 1 FROM pg_stat_statements JOIN pg_database ON oid = dbid
			WHERE datname = current_database() AND query ~ 'FROM pg_catalog.pg_stat_activity WHERE datid'`) // it has asked for room again
		s.equal(s.query("SELECT count(pid) FROM lease_waiters"), "0")
		s.is(pool.Ping(), nil)

		putBack()
		others.Close()
		s.awaitWaiters(1)
		s.is(held.end(nil), nil)
		s.is(<-waiter, nil)
	}, "pgx/v5")
}

func TestHeldLeaseMovesToThePoolWhileOthersMakeTheLimitTight(t *testing.T) {
	test(t, func(s *stage) {
		pool, others := s.useFallback(13, 3), s.pool("user="+s.database)
		held := s.hold("job", time.Hour)
		awaitConnections := func(borrowed, own int) {
			s.until(func() bool { return pool.Stats().InUse == borrowed })
			s.await("SELECT count(*) = $1"+itsSessions, own)
		}
		awaitConnections(0, 1)
		putBack := checkOut(others, 4)
		awaitConnections(1, 0)
		putBack()
		others.Close()
		awaitConnections(0, 1)
		s.is(held.end(nil), nil)
	}, "pgx/v5")
}

func TestSmallLimitIsTightUntilThePoolIsFullyConnected(t *testing.T) {
	t.Parallel()
	for _, each := range []struct{ limit, connected, borrowed int }{{8, 1, 1}, {8, 2, 0}, {9, 1, 0}} {
		t.Run(fmt.Sprint(each), func(t *testing.T) {
			test(t, func(s *stage) {
				pool := s.useFallback(each.limit, 2)
				putBack := checkOut(pool, each.connected)
				putBack()
				held := s.hold("job", time.Hour)
				s.equal(fmt.Sprint(pool.Stats().InUse), fmt.Sprint(each.borrowed))
				s.is(held.end(nil), nil)
			}, "pgx/v5")
		})
	}
}
