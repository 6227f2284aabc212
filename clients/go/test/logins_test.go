package test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lease"
)

// The logins of a stallingConnector do not end while isStalled is set.
type stallingConnector struct {
	stage                 *stage
	isStalled, hasStalled atomic.Bool
}

func (c *stallingConnector) Driver() driver.Driver { return c.stage.db.Driver() }

func (c *stallingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	if c.isStalled.Load() {
		c.hasStalled.Store(true)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c.Driver().Open(c.stage.dsn)
}

func TestRenewalInASlowLoginTakesASessionThatComesBack(t *testing.T) {
	test(t, func(s *stage) {
		connector := &stallingConnector{stage: s}
		s.use(lease.OpenConnector(connector, lease.Log(s.note)))
		s.exec("SELECT lease_try('fenced', 'dead', '10 min')")
		fence := s.begin()
		must(fence.Exec("SELECT lease_fence('fenced', lease_token('fenced', 'dead'))"))
		leader := s.hold("leader", 12*time.Second)
		connector.isStalled.Store(true)
		released := start(func() error { // waits for the fence on the only session
			_, err := s.leases.ReleaseAll(background, "dead")
			return err
		})
		s.until(connector.hasStalled.Load)
		s.is(fence.Rollback(), nil)
		s.is(<-released, nil)
		s.awaitRenewal("leader")
		s.is(leader.Err(), nil)
		s.is(leader.end(nil), nil)
	}, "pgx/v5")
}

// The pool never responds, and callers wait for it for a second unless their context ends.
func TestDeadlineEndsTheWaitForTheFirstLookAtThePool(t *testing.T) {
	test(t, func(s *stage) {
		connector := &stallingConnector{stage: s}
		connector.isStalled.Store(true)
		pool := sql.OpenDB(connector)
		defer pool.Close()
		s.leases = s.open("", lease.Fallback(pool))
		ctx, cancel := context.WithTimeout(background, 10*time.Millisecond)
		defer cancel()
		began := time.Now()
		s.is(s.leases.Run(ctx, "job", time.Hour, idle), context.DeadlineExceeded)
		s.equal(time.Since(began) < time.Second, "true")
	}, "pgx/v5")
}

func TestInvalidURLDoesNotRevealItsPassword(t *testing.T) {
	test(t, func(s *stage) {
		s.dsn = os.ExpandEnv("postgres://secret:sesame%zz@$PGHOST:$PGPORT/") + s.database
		own, borrowing := s.open(""), must(lease.OpenDB(s.pool(""), lease.Log(s.note)))
		for _, s.leases = range []*lease.Leases{own, borrowing} {
			err := s.run("job", lease.Wait(100*time.Millisecond))
			s.leases.Close()
			s.contains(err, "URL")
			if text := err.Error() + s.log(); strings.Contains(text, "sesame") {
				s.Fatal("the password appears in:", text)
			}
		}
	}, allDrivers...)
}
