package test

import (
	"context"
	"io"
	"testing"
	"time"

	"lease"
)

// rarely returns the options of a job whose period does not end during a test.
func rarely(options ...lease.Option) []lease.Option {
	return append([]lease.Option{lease.OncePerMonths(1200), lease.Zone("UTC"), lease.Attempts(3)}, options...)
}

func (s *stage) schedule(ctx context.Context, work func(context.Context, *lease.Lease) error, options ...lease.Option) error {
	return s.leases.Schedule(ctx, "job", time.Minute, work, options...)
}

func TestScheduleRetriesAnyErrorOfItsJobUntilItsContextEnds(t *testing.T) {
	test(t, func(s *stage) {
		ctx, cancel := context.WithCancel(background)
		results := []error{lease.ErrNotAcquired, unprintableError{}, nil}
		result := start(func() error {
			return s.schedule(ctx, func(_ context.Context, l *lease.Lease) error { return results[l.RunAttempt-1] }, rarely(lease.RetryAfter(0))...)
		})
		s.await("SELECT count(*) = 1 FROM lease_runs WHERE attempt = 3 AND succeeded")
		cancel()
		s.is(<-result, context.Canceled)
		s.awaitLog(`attempt 1 of key "` + s.query("SELECT min(key) FROM lease_runs") + `" of lease "job" has failed: lease is not available`)
		s.awaitLog("attempt 2 of key")
	}, allDrivers...)
}

// interrupt starts a scheduled job, and returns the result of Schedule after stop has made the job return that error.
func (s *stage) interrupt(ctx context.Context, stop func(), failure error) error {
	began := make(chan struct{})
	result := start(func() error {
		return s.schedule(ctx, func(ctx context.Context, l *lease.Lease) error {
			s.is(l.Finish(ctx, must(s.db.BeginTx(ctx, nil))), nil)
			close(began)
			<-ctx.Done()
			return failure
		}, rarely(lease.RetryAfter(0))...)
	})
	<-began
	stop()
	return <-result
}

func TestInterruptedJobOfAScheduleIsRecordedAsFailed(t *testing.T) {
	test(t, func(s *stage) {
		ctx, cancel := context.WithCancel(background)
		s.is(s.interrupt(ctx, cancel, io.EOF), context.Canceled)
		s.equal(s.runs(), "failed EOF")

		s.is(s.interrupt(background, func() {
			s.is(s.leases.Shutdown(background), nil)
			s.equal(s.runs(), `failed EOF, failed lost lease "job":`)
			s.contains(s.log(), "attempt 2 of key")
		}, nil), nil)
		s.equal(s.state("job"), "free")
		s.is(s.schedule(background, idle, rarely()...), lease.ErrClosed)
	})
}

func TestScheduledJobThatReturnsAfterItsCancellationSucceedsOnlyWithFinish(t *testing.T) {
	test(t, func(s *stage) {
		for range 2 {
			ctx, cancel := context.WithCancel(background)
			s.is(s.schedule(ctx, func(ctx context.Context, l *lease.Lease) error {
				defer cancel()
				if l.RunAttempt == 1 {
					return nil
				}
				tx := must(s.db.Begin())
				s.is(l.Finish(ctx, tx), nil)
				return tx.Commit()
			}, rarely(lease.RetryAfter(0))...), context.Canceled)
			s.contains(s.runs(), "failed context canceled")
		}
		s.equal(s.runs(), "failed context canceled, succeeded")
	}, "pgx/v5")
}

func TestPanicOfAScheduledJobIsRecordedAndReachesTheCaller(t *testing.T) {
	test(t, func(s *stage) {
		defer func() {
			s.equal(recover(), "broken")
			s.equal(s.runs(), "failed the work panicked")
			s.is(s.leases.Shutdown(background), nil)
			s.contains(s.log(), "has failed: the work panicked")
		}()
		_ = s.schedule(background, func(context.Context, *lease.Lease) error { panic("broken") }, rarely()...)
	}, "pgx/v5")
}

func TestBadOptionsOfAScheduleFailBeforeAnyLeaseIsTaken(t *testing.T) {
	test(t, func(s *stage) {
		for _, options := range [][]lease.Option{
			{lease.OncePer(time.Minute)}, {lease.Attempts(1)},
			rarely(forever), rarely(lease.Keep(time.Hour)), rarely(lease.Once("key")), rarely(lease.Also("other")),
			rarely(lease.Zone("Nowhere")), rarely(lease.Zone("\x00")), rarely(lease.Attempts(0)),
			rarely(lease.Within(0)), rarely(lease.RetryAfter(-time.Second)),
		} {
			s.equal(sqlstate(s.schedule(background, idle, options...)), "22023")
		}
		s.contains(s.leases.Schedule(background, "job", 0, idle, rarely()...), "at least one second")
		s.contains(s.run("job", rarely(lease.Within(time.Hour))...), "the options RetryAfter and Within need Schedule")
		s.equal(s.state("job"), "")
	})
}
