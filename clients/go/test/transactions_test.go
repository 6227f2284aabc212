package test

import (
	"context"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"gorm.io/gorm"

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
	s.contains(held.end(nil), "the transaction that called Finish did not commit; the job may run again")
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
			s.contains(err, "the transaction that called Finish did not commit; the job may run again")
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
		s.contains(held.end(nil), "the transaction that called Finish did not commit; the job may run again")
		s.is(other.Commit(), nil)
	})
}

// checkNoSleep calls Run inside new transactions until one call is too short to have slept for the rollback timeout, so
// a busy machine only needs more calls. begin returns the callback, and the function that commits after Run.
func (s *stage) checkNoSleep(expected error, begin func() (work func(context.Context, *lease.Lease) error, commit func() error)) {
	s.Helper()
	const rollbackTimeout = 50 * time.Millisecond
	s.until(func() bool {
		work, commit := begin()
		began := time.Now()
		err := s.leases.Run(background, fmt.Sprint(began.UnixNano()), time.Hour, work, lease.Once("key"))
		elapsed := time.Since(began)
		s.is(err, expected)
		s.is(commit(), nil)
		return elapsed < rollbackTimeout
	})
}

func TestFailureDoesNotSleepInTheTransactionOfTheCaller(t *testing.T) {
	test(t, func(s *stage) {
		s.checkNoSleep(io.EOF, func() (func(context.Context, *lease.Lease) error, func() error) {
			tx := s.begin()
			return func(ctx context.Context, l *lease.Lease) error {
				s.is(l.Fence(ctx, tx), nil)
				return io.EOF
			}, tx.Commit
		})
	}, "postgres")
}

func TestFinishDoesNotSleepInTheTransactionOfTheCaller(t *testing.T) {
	test(t, func(s *stage) {
		for _, prepares := range []bool{true, false} {
			db := s.gorm(prepares)
			s.checkNoSleep(nil, func() (func(context.Context, *lease.Lease) error, func() error) {
				tx := db.Begin()
				finish := func(ctx context.Context, l *lease.Lease) error { return lease.FinishGorm(ctx, l, tx) }
				return finish, func() error { return tx.Commit().Error }
			})
		}
		s.equal(s.query("SELECT bool_and(state = 'succeeded') FROM lease_runs"), "true")
	}, "pgx/v5")
}

// An opaqueTx hides its transaction from the library. Its own context says nothing about a rollback.
type opaqueTx struct {
	hiddenTx
	ctx context.Context
}

type hiddenTx interface{ gorm.Tx }

func TestFinishOfAWrapperThatEndsWithTheContextOfTheWorkIsNoSuccess(t *testing.T) {
	test(t, func(s *stage) {
		db := s.gorm(true)
		for i := range 10 {
			held := s.hold("job", time.Hour, lease.Once(fmt.Sprint(i)))
			tx := db.WithContext(held.ctx).Begin()
			if i%2 == 0 {
				tx.Statement.ConnPool = &opaqueTx{tx.Statement.ConnPool.(gorm.Tx), background}
			}
			s.is(lease.FinishGorm(held.ctx, held.Lease, tx), nil)
			s.contains(held.end(nil), "the transaction that called Finish did not commit; the job may run again")
		}
	}, "pgx/v5")
}

func TestFinishThatEndsWithTheContextIsNoSuccessThoughALaterFenceStaysOpen(t *testing.T) {
	test(t, func(s *stage) {
		for i := range 10 {
			held, other := s.hold(fmt.Sprint(i), time.Hour, lease.Once("key")), s.begin()
			s.is(held.Finish(held.ctx, must(s.db.BeginTx(held.ctx, nil))), nil)
			s.is(held.Fence(held.ctx, other), nil)
			s.contains(held.end(nil), "the transaction that called Finish did not commit; the job may run again")
			s.is(other.Commit(), nil)
		}
	}, "pgx/v5")
}

func TestCommitThatAReleaseCancelsIsNoSuccess(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Hour)
		tx := must(s.db.BeginTx(held.ctx, nil))
		s.is(held.Fence(held.ctx, tx), nil)
		s.checkCancelledCommit(held, tx.Commit)
	})
}

func TestCommitOfPgxThatAReleaseCancelsIsNoSuccess(t *testing.T) {
	test(t, func(s *stage) {
		pool := s.pgxpool("")
		for _, name := range []string{"plain", "wrapped"} {
			held, tx := s.hold(name, time.Hour), must(pool.Begin(background))
			if name == "wrapped" {
				tx = struct{ pgx.Tx }{tx}
			}
			s.is(lease.FencePgx(held.ctx, held.Lease, tx), nil)
			s.checkCancelledCommit(held, func() error { return tx.Commit(held.ctx) })
		}
	}, "pgx/v5")
}

func (s *stage) checkCancelledCommit(held job, commit func() error) {
	s.Helper()
	s.is(held.Release(), nil)
	err := commit()
	if err == nil {
		s.Fatal("the transaction has committed although its context was cancelled")
	}
	s.is(held.end(err), err)
}

func TestReleaseInsideOrAfterAFenceThatCommitsIsASuccess(t *testing.T) {
	test(t, func(s *stage) {
		held, tx := s.hold("inside", time.Hour), s.begin()
		s.is(held.Fence(held.ctx, tx), nil)
		s.is(held.Release(), nil)
		s.is(held.end(tx.Commit()), nil)

		held, tx = s.hold("after", time.Hour), s.begin()
		s.is(held.Fence(held.ctx, tx), nil)
		s.is(tx.Commit(), nil)
		s.is(held.Release(), nil)
		s.is(held.end(held.ctx.Err()), nil)
	})
}

func TestFinishThatAReleaseCancelsSaysThatTheJobMayRunAgain(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Hour, lease.Once("key"))
		tx := must(s.db.BeginTx(held.ctx, nil))
		s.is(held.Finish(held.ctx, tx), nil)
		s.contains(held.Release(), "the job may run again")
		s.contains(held.end(tx.Commit()), "the job may run again")
	})
}

func TestLeaseIsRenewedUntilItsFencedTransactionEndsOrShutdown(t *testing.T) {
	test(t, func(s *stage) {
		const ttl = 3 * time.Second
		committed, abandoned, pgxTx := s.begin(), s.begin(), must(s.pgxpool("").Begin(background))
		defer pgxTx.Rollback(background)

		acquired := must(s.leases.Acquire(background, "a", ttl, lease.Also("b"), lease.Keep(time.Hour)))
		s.is(acquired.Fence(background, committed), nil)
		s.is(acquired.Release(), nil)
		hidden := s.hold("hidden", ttl, lease.Once("key"))
		s.is(lease.FinishPgx(background, hidden.Lease, &tracedTx{Tx: pgxTx}), nil)
		s.is(hidden.end(nil), nil)
		last := s.hold("last", ttl)
		s.is(last.Fence(background, abandoned), nil)
		s.is(last.end(nil), nil)

		s.await("SELECT count(*) = 4 FROM leases WHERE renewed_at > acquired_at + '4 s'")
		s.is(committed.Commit(), nil)
		s.is(pgxTx.Commit(background), nil)
		s.await("SELECT array_agg(state ORDER BY name) = '{cooling,cooling,free,held}' FROM leases")
		s.equal(s.runs()+s.log(), "succeeded")
		s.is(s.leases.Shutdown(background), nil)
	})
}
