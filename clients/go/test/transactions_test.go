package test

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"lease"
)

// A finisher begins a transaction on the only connection of its pool, and calls Finish in it.
type finisher func(*lease.Lease) (rollBack func() error)

// checkReuse ends a run while another transaction has the connection of its Finish. Only a release that Run awaits
// lets Run see the rollback, and lets the next try succeed.
func (s *stage) checkReuse(finish finisher) {
	held, other := s.hold("job", time.Hour, lease.Once("key")), s.hold("other", time.Hour, lease.Once("key"))
	s.is(finish(held.Lease)(), nil)
	defer finish(other.Lease)()
	s.contains(held.end(nil), "the transaction that called Finish did not commit")
	s.is(s.run("job"), nil)
}

func TestTransactionHasEndedThoughItsConnectionIsInAnother(t *testing.T) {
	test(t, func(s *stage) {
		pool := s.pool("")
		pool.SetMaxOpenConns(1)
		s.checkReuse(func(l *lease.Lease) func() error {
			tx := must(pool.Begin())
			s.is(l.Finish(background, tx), nil)
			return tx.Rollback
		})
	})
}

func TestTransactionOfPgxHasEndedThoughItsConnectionIsInAnother(t *testing.T) {
	test(t, func(s *stage) {
		pool := s.pgxpool("pool_max_conns=1")
		s.checkReuse(func(l *lease.Lease) func() error {
			tx := must(pool.Begin(background))
			s.is(lease.FinishPgx(background, l, tx), nil)
			return func() error { return tx.Rollback(background) }
		})
	}, "pgx/v5")
}

func TestWaitInsideTheFenceOfAReleasedLeaseGetsAWarning(t *testing.T) {
	test(t, func(s *stage) {
		s.exec("SELECT lease_try('second', 'other', '10 min')")
		first, tx := s.hold("first", time.Hour), s.begin()
		s.is(first.Fence(background, tx), nil)
		s.is(first.end(nil), nil)
		result := start(func() error { return s.run("second", forever) })
		s.awaitLog(`possible deadlock: an open fenced transaction still holds lease "first", and a call has waited 10 s for lease "second"`)
		s.is(tx.Commit(), nil)
		s.exec("SELECT lease_release('second', 'other')")
		s.is(<-result, nil)
	}, "pgx/v5")
}

func TestFinishThatEndsWithTheContextOfTheWorkIsNoSuccess(t *testing.T) {
	test(t, func(s *stage) {
		for i := range 10 {
			err := s.leases.Run(background, "job", time.Hour, func(ctx context.Context, l *lease.Lease) error {
				return l.Finish(ctx, must(s.db.BeginTx(ctx, nil)))
			}, lease.Once(fmt.Sprint(i)))
			s.contains(err, "the transaction that called Finish did not commit")
			s.equal(s.state("job"), "free")
		}
	})
}

func TestFailureFreesALeaseWhoseFenceEndsWithTheContextOfTheWork(t *testing.T) {
	test(t, func(s *stage) {
		for range 10 {
			s.is(s.leases.Run(background, "job", time.Hour, func(ctx context.Context, l *lease.Lease) error {
				s.is(l.Fence(ctx, must(s.db.BeginTx(ctx, nil))), nil)
				return io.EOF
			}), io.EOF)
		}
		s.equal(s.state("job"), "free")
	})
}

func TestRolledBackFinishIsNoSuccessThoughAnotherFenceDefersTheRelease(t *testing.T) {
	test(t, func(s *stage) {
		held, finishing, other := s.hold("job", time.Hour, lease.Once("key")), s.begin(), s.begin()
		s.is(held.Finish(background, finishing), nil)
		s.is(finishing.Rollback(), nil)
		s.is(held.Fence(background, other), nil)
		s.contains(held.end(nil), "the transaction that called Finish did not commit")
		s.is(other.Commit(), nil)
	})
}
