package test

import (
	"context"
	"errors"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"lease"
)

func (s *stage) runs() string {
	return s.query("SELECT string_agg(concat_ws(' ', state, left(detail, 17)), ', ' ORDER BY attempt) FROM lease_runs")
}

func TestRunIsRepeatedAfterFailuresUntilItSucceeds(t *testing.T) {
	test(t, func(s *stage) {
		options := []lease.Option{lease.Once(oddName), lease.Attempts(4)}
		failure := errors.New("it's \x00bad\xff" + strings.Repeat("€", 5000))
		s.is(s.hold("job", time.Minute, options...).end(failure), failure)
		s.runPanic("job", options...)
		held := s.hold("job", time.Minute, options...)
		s.equal(held.RunKey, oddName)
		s.equal(held.RunAttempt, "3")
		s.is(held.end(nil), nil)
		err := s.run("job", options...)
		s.is(err, lease.ErrNotAcquired)
		s.contains(err, "has already succeeded, or has no attempts left (the view lease_runs shows which)")
		s.equal(s.runs(), "failed it's bad?€€€€€€€€, failed the work panicked, succeeded")
	}, allDrivers...)
}

func TestFinishCountsOnlyWithItsCommit(t *testing.T) {
	test(t, func(s *stage) {
		held, tx := s.hold("job", time.Minute, lease.Once("key")), s.begin()
		s.contains(held.Release(), "Release would leave the run without an outcome: call Finish first")
		s.is(held.Finish(held.ctx, tx), nil)
		s.contains(held.end(tx.Rollback()), "the transaction that called Finish did not commit")

		held, tx = s.hold("job", time.Minute, lease.Once("key"), lease.Attempts(2)), s.begin()
		s.is(held.Finish(held.ctx, tx), nil)
		s.is(held.end(nil), nil)
		s.is(tx.Commit(), nil)
		s.equal(s.runs(), "lost, succeeded")
	})
}

func TestKeyOfAPeriodFollowsZoneAndStart(t *testing.T) {
	test(t, func(s *stage) {
		for every, option := range map[string]lease.Option{"7 days": lease.OncePer(7 * 24 * time.Hour), "3 months": lease.OncePerMonths(3)} {
			const period = "SELECT lease_period($1::text::interval, 'Asia/Tokyo', '3 h')"
			before := s.query(period, every)
			if held := s.hold(every, time.Minute, option, lease.Zone("Asia/Tokyo"), lease.Start(3*time.Hour)); held.RunKey != before {
				s.equal(held.RunKey, s.query(period, every))
			}
		}
	})
}

func TestBadOptionsOfARunFailBeforeAnyLeaseIsTaken(t *testing.T) {
	test(t, func(s *stage) {
		day, key := lease.OncePer(24*time.Hour), lease.Once("key")
		for _, options := range [][]lease.Option{
			{day}, {day, lease.Zone("Nowhere")}, {lease.OncePer(0)}, {day, key}, {lease.Attempts(2)},
			{lease.Once("")}, {lease.Once("\x00")}, {lease.Once(strings.Repeat("x", 256))},
			{key, lease.Attempts(0)}, {key, lease.Zone("UTC")}, {key, lease.Also("other")},
		} {
			s.equal(sqlstate(s.run("job", append(options, forever)...)), "22023")
		}
		s.equal(s.state("job"), "")
	})
}

func TestRunCannotBeFinishedTwiceAndALaterErrorKeepsItsSuccess(t *testing.T) {
	test(t, func(s *stage) {
		held, first, second := s.hold("job", time.Minute, lease.Once("key")), s.begin(), s.begin()
		s.is(held.Finish(held.ctx, first), nil)
		s.is(first.Commit(), nil)
		s.equal(sqlstate(held.end(held.Finish(held.ctx, second))), "55000")
		s.equal(s.runs()+s.log(), "succeeded")
	})
}

func TestFailureAfterFinishLeavesTheRunToItsOpenTransaction(t *testing.T) {
	test(t, func(s *stage) {
		held, tx := s.hold("job", time.Hour, lease.Once("key")), s.begin()
		s.is(held.Finish(background, tx), nil)
		s.is(held.end(io.EOF), io.EOF)
		s.is(tx.Commit(), nil)
		s.until(func() bool { return s.state("job") == "free" })
		s.equal(s.query("SELECT state FROM lease_runs")+s.log(), "succeeded")
	})
}

func TestMistakenKeyWorksWithOneWarningForEachCall(t *testing.T) {
	test(t, func(s *stage) {
		for _, key := range []string{"2026-01-01", "1d", "v1\n"} {
			s.is(s.run("job", lease.Once(key)), nil)
			s.is(s.run("job", lease.Once(key)), lease.ErrNotAcquired)
		}
		s.leases.Close() // This waits for the log.
		s.equal(strings.Count(s.log(), `key "1d" of lease "job" looks like a period`), "2")
		s.equal(strings.Count(s.log(), `key "v1\n" of lease "job" ends in a line break`), "2")
		s.equal(len(s.messages), "4")
	})
}

func TestCallbackThatEndsItsGoroutineFailsTheRun(t *testing.T) {
	test(t, func(s *stage) {
		go s.leases.Run(background, "job", time.Hour, func(context.Context, *lease.Lease) error {
			runtime.Goexit()
			return nil
		}, lease.Once("key"))
		s.until(func() bool { return s.state("job") == "free" })
		s.equal(s.query("SELECT state FROM lease_runs"), "failed")
	}, "pgx/v5")
}

type unprintableError struct{}

func (unprintableError) Error() string { panic("no message") }

func TestErrorThatCannotBePrintedFailsTheRun(t *testing.T) {
	test(t, func(s *stage) {
		s.is(s.hold("job", time.Hour, lease.Once("key")).end(unprintableError{}), unprintableError{})
		s.equal(s.query("SELECT state FROM lease_runs"), "failed")
		s.equal(s.state("job"), "free")
	}, "pgx/v5")
}
