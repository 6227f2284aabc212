package lease

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// This file has the loop of Schedule, which runs in the caller's goroutine.
//
// Invariant: the server decides when an attempt starts, and decides again under the lease.

// RetryAfter sets how long Schedule pauses after a failed attempt, or after the start of a lost one. The default is a
// tenth of the period or of Within, and at most five minutes.
func RetryAfter(pause time.Duration) Option {
	return func(o *options) { o.run.retryAfter = interval(pause) }
}

// Within keeps Schedule from starting an attempt later than this after the start of its period.
func Within(limit time.Duration) Option { return func(o *options) { o.run.within = interval(limit) } }

// Schedule runs work once in each period, in one of the processes that call it. Call it in a goroutine when the process
// starts. A new job runs immediately, for the period that is under way, unless Within has passed. Earlier periods are
// never backfilled.
//
// It needs the options OncePer or OncePerMonths, and Attempts. It also accepts Zone, Start, RetryAfter, Within and Grace.
// Each attempt is like a call of Run, so a panic in work is recorded as a failure, and then continues in the caller. If
// work returns an error or the lease is lost, Schedule logs that, and any process retries while attempts are left.
//
// Schedule returns the error of ctx when that ends, or nil after Shutdown. Both cancel the context of a running job, which
// is first recorded as failed even if it returns nil, unless it has called Finish. An error that no retry can cure, such
// as an unknown zone or a missing privilege, is returned only if it comes at the start. All other errors are logged.
func (l *Leases) Schedule(ctx context.Context, name string, ttl time.Duration, work func(context.Context, *Lease) error, settings ...Option) error {
	s := &schedule{leases: l, work: work}
	s.options.set(name, ttl, settings)
	s.options.run.isOfSchedule = true
	if err := s.options.checkForSchedule(); err != nil {
		return err
	}
	if !l.registerSchedule() {
		return ErrClosed
	}
	defer l.busy.Done()
	running, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.untilShutdown, cancel)()
	if err := s.loop(ctx, running); err != nil {
		return err
	}
	return ctx.Err()
}

func (o *options) checkForSchedule() error {
	switch {
	case o.run.every == nil || o.run.attempts == nil:
		return stateError{"22023", "Schedule needs the options OncePer and Attempts"}
	case o.wait != 0 || o.keep != 0 || o.run.key != nil || len(o.names) > 1:
		return stateError{"22023", "the options Wait, Keep, Once and Also do not work with Schedule"}
	}
	return o.check()
}

// registerSchedule makes Shutdown wait for a loop, until busy.Done. It returns false if Shutdown has been called.
func (l *Leases) registerSchedule() bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.isShutDown.Load() {
		return false
	}
	l.busy.Add(1)
	return true
}

// A schedule is one call of Schedule.
type schedule struct {
	leases  *Leases
	options options
	work    func(context.Context, *Lease) error

	openKey     any    // The server gets this back, so that it reports each skipped period once.
	lastWarning string // This is the warning of the latest response.
}

// A decision is the server's response to sqlScheduleNext.
type decision struct {
	isDue bool
	key   string
	pause time.Duration // A job that is not due sleeps this long.
}

// loop returns nil when running ends, which it does with ctx and at Shutdown. The jobs get ctx, because Shutdown must
// reach them as a loss.
func (s *schedule) loop(ctx, running context.Context) error {
	var hasWorked bool
	var delay time.Duration
	var lastError string
	for running.Err() == nil {
		next, err := s.ask(running)
		if next.isDue {
			err = s.attempt(ctx, next.key)
		}
		switch {
		case running.Err() != nil || s.leases.isShutDown.Load():
			return nil
		case err == nil:
			hasWorked, delay, lastError = true, 0, ""
			sleep(running.Done(), now()+next.pause)
			continue
		case errors.Is(err, ErrNotAcquired):
			lastError = ""
		case !hasWorked && s.leases.source.isFatal(err):
			return err
		case oneLine(err) != lastError:
			lastError = oneLine(err)
			s.leases.log.warn(fmt.Sprintf("could not schedule lease %q, retrying: %s", s.options.names[0], lastError))
		}
		delay = scheduleBackoff.clamp(2 * delay)
		sleep(running.Done(), now()+delay)
	}
	return nil
}

// ask gets the server's decision, and logs its warning.
func (s *schedule) ask(ctx context.Context) (decision, error) {
	var response row
	timeout, req := s.options.attemptTimeout(), request{began: now(), until: never, connectTimeout: connectTimeout}
	err := s.leases.connections().call(ctx, req, func(session *session) (err error) {
		if err = session.require(ctx, timeout, &s.options); err == nil {
			response, err = session.fetch(ctx, timeout, s.options.scheduleNextStatement(s.openKey))
		}
		return err
	})
	if hasState(err, "42883") {
		err = stateError{"42704", "schedule needs lease 1.12 or later: run ALTER EXTENSION lease UPDATE, or the current lease-hosted-plain.sql"}
	}
	if err != nil {
		return decision{}, withDetail(err)
	}
	warning := response.named("warning")
	if warning != "" && warning != s.lastWarning {
		s.leases.log.warn(warning)
	}
	s.openKey, s.lastWarning = response.named("open_key"), warning
	if response.isTrue("due") {
		return decision{isDue: true, key: response.named("key")}, nil
	}
	seconds, err := strconv.ParseFloat(response.named("seconds"), 64)
	return decision{pause: time.Duration(seconds * float64(time.Second))}, err
}

// attempt runs the job for that key. It returns an error only if no attempt has started, and logs any other.
func (s *schedule) attempt(ctx context.Context, key string) error {
	name := s.options.names[0]
	lease := newLease(ctx, s.leases, name, s.options.ttl, []Option{func(o *options) { *o = s.options }, Once(key)})
	result := errPanic // This value remains after a panic or runtime.Goexit, which would otherwise end the loop silently.
	defer func() {
		if lease.RunAttempt > 0 && result != nil {
			reason := oneLine(fmt.Errorf("%w", result)) // Package fmt survives a panic in the method Error.
			s.leases.log.warn(fmt.Sprintf("attempt %d of key %q of lease %q has failed: %s", lease.RunAttempt, key, name, reason))
		}
	}()
	work := func(jobCtx context.Context, l *Lease) error {
		if err := s.work(jobCtx, l); err != nil || l.isFinished.Load() {
			return err
		}
		return ctx.Err() // A cancelled job may have stopped early, and a success would lose its period.
	}
	if result = s.leases.run(ctx, lease, work); lease.RunAttempt == 0 {
		return result
	}
	return nil
}

// recordShutdown records the failure of a scheduled job that Shutdown has interrupted, so that the pause before its retry
// counts from now. The lease is lost only for the application, and is still being renewed.
func (l *Lease) recordShutdown(loss error) {
	if l.options.run.isOfSchedule && l.RunAttempt > 0 && l.leases.isShutDown.Load() {
		l.awaitRollback(l.finishTx.Load(), loss)
		_ = l.recordFailure(detailOf(loss), failureRecordTimeout) // An error is logged, and leaves the run lost.
	}
}
