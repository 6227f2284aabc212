package test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"testing"
	"time"

	"github.com/lib/pq"

	"lease"
)

// An opaqueDriver also wraps its connections, and so hides their process ID.
type opaqueDriver struct{}

func (opaqueDriver) Open(dsn string) (driver.Conn, error) {
	conn, err := pq.Driver{}.Open(dsn)
	return struct{ driver.Conn }{conn}, err
}

func init() { sql.Register("opaque", opaqueDriver{}) }

func (s *stage) awaitPlaces(count int) {
	s.Helper()
	s.await("SELECT count(*) = $1 FROM lease_waiters WHERE kind = 'acquire' AND pid IS NULL", count)
}

// servesWithoutBlocking lets a waiter for that lease get a place, and then the lease.
func (s *stage) servesWithoutBlocking(held job) {
	s.Helper()
	waiter := start(func() error { return s.run(held.Name, forever) })
	s.awaitPlaces(1)
	s.is(held.end(nil), nil)
	s.is(<-waiter, nil)
	s.equal(s.query(`SELECT count(*) FROM pg_stat_statements JOIN pg_database ON oid = dbid
		WHERE datname = current_database() AND query ~ '^CALL'`)+s.log(), "0")
}

func TestDriverThatHidesItsProcessIDWaitsAsBehindAPooler(t *testing.T) {
	test(t, func(s *stage) {
		s.exec("CREATE EXTENSION pg_stat_statements")
		s.servesWithoutBlocking(s.hold(oddName, time.Hour))
	}, "opaque")
}

// The library's own connection is direct, and the limit then makes it borrow.
func TestWaiterDoesNotBlockAFallbackThatMayBeBehindAPooler(t *testing.T) {
	test(t, func(s *stage) {
		s.exec("CREATE EXTENSION pg_stat_statements")
		held, user := s.hold("job", time.Hour), "user="+s.role("CONNECTION LIMIT 7")
		pool := must(sql.Open("opaque", s.dsn+user))
		defer pool.Close()
		pool.SetMaxOpenConns(4)
		s.leases = s.open(user, lease.Fallback(pool))
		s.servesWithoutBlocking(held)
	}, "postgres")
}

func TestWaiterContinuesWhenItMayNoLongerPoll(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Hour)
		s.leases = s.open("user=" + s.role(""))
		waiter := start(func() error { return s.run("job", forever) })
		s.awaitPlaces(1)
		s.exec("REVOKE EXECUTE ON FUNCTION lease_poll FROM PUBLIC, app")
		s.await("SELECT count(pid) = 1 FROM lease_waiters WHERE kind = 'acquire'")
		s.is(held.end(nil), nil)
		s.is(<-waiter, nil)
	}, "opaque")
}

func TestCancelledWaitersLeaveTheirPlacesBehindAFence(t *testing.T) {
	test(t, func(s *stage) {
		const count = 10
		leases, tx := s.open("", lease.Waits(0)), s.begin()
		ctx, giveUp := context.WithCancel(background)
		var waiters []<-chan error
		for i := range count {
			held := s.hold(fmt.Sprint(oddName, i), time.Hour)
			s.is(held.Fence(background, tx), nil)
			waiters = append(waiters, start(func() error { return leases.Run(ctx, held.Name, time.Hour, idle, forever) }))
		}
		s.awaitPlaces(count)
		giveUp()
		for _, waiter := range waiters {
			s.is(<-waiter, context.Canceled)
		}
		leases.Close()
		s.equal(s.query("SELECT count(*) FROM lease_waiters WHERE kind = 'acquire'")+s.log(), "0")
		s.is(tx.Rollback(), nil)
	}, allDrivers...)
}
