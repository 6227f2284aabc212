package lease

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"
)

// This file handles the recovery period after a failover or crash, in which the server grants no lease. An operator can
// shorten the period, so only the response to an attempt decides the outcome of a call.
//
// Invariant: Run never reports the period as ErrNotAcquired. It delays a job with OncePer and no wait, and otherwise fails.

// A recoveryState is what all calls of a Leases know about the period. Any goroutine may use it.
type recoveryState struct {
	isRuledOut  atomic.Bool  // The latest attempt reported no period, and no call has lost the server since.
	warnedUntil atomic.Int64 // This is the instant at which the latest period in the log ends.
}

// A recoveryError says that the period has refused a call.
type recoveryError struct {
	end   time.Time
	text  string
	class error // It is ErrNotAcquired, or has the SQLSTATE of an outage.
}

func (e *recoveryError) Error() string { return e.text }
func (e *recoveryError) Unwrap() error { return e.class }

// RecoveryEnd reports whether Acquire or Run failed because the server grants no leases for a while after a failover or
// crash, and when that period ends. A web server can then respond with 503 and Retry-After, instead of 409.
func RecoveryEnd(err error) (end time.Time, isRecovering bool) {
	if refusal, ok := errors.AsType[*recoveryError](err); ok {
		return refusal.end, true
	}
	return time.Time{}, false
}

// recoveryEndOf reads the first column of an attempt. It returns 0 unless a period was in force.
func recoveryEndOf(response row) instant {
	if response.text(0) == "" {
		return 0
	}
	seconds, _ := strconv.ParseFloat(response.text(0), 64)
	return now() + max(time.Duration(seconds*float64(time.Second)), 1)
}

func describeRecovery(end instant) string {
	seconds := max(end-now()+time.Second-1, time.Second) / time.Second
	return fmt.Sprintf("the server grants no leases for another %d s, because it is recovering from a failover or crash", seconds)
}

// noteRecoveryEnd stores what an attempt has reported, also for the waiters that queue inside this process.
func (a *acquisition) noteRecoveryEnd(end instant) {
	a.recoveryEnd, a.needsLastAttempt = end, false
	a.leases.recovery.isRuledOut.Store(end == 0)
}

// noteOutage runs when a call has lost the server, which may come back in a period.
func (a *acquisition) noteOutage() {
	a.needsLastAttempt = true
	a.leases.recovery.isRuledOut.Store(false)
}

// recoveryRefusal returns the error of a call whose last attempt came in a period. It also logs each period once,
// because applications tend to ignore ErrNotAcquired.
func (a *acquisition) recoveryRefusal() error {
	text := fmt.Sprintf("lease %s was not acquired: %s", quoteNames(a.Names), describeRecovery(a.recoveryEnd))
	if a.leases.recovery.warnedUntil.Swap(int64(a.recoveryEnd)) <= int64(now()) {
		a.leases.log.warn(text)
	}
	err := &recoveryError{end: time.Now().Add(a.recoveryEnd - now()), text: text, class: stateError{"57P03", text}}
	if a.isFromAcquire {
		err.class = ErrNotAcquired
	}
	return err
}

// isPeriodicJob reports whether a period delays the call. Any other call has its own limit, or may be serving a request.
func (a *acquisition) isPeriodicJob() bool { return a.options.run.every != nil && a.options.wait == 0 }

// acquireAfterRecovery repeats the attempt of a periodic job until it is granted or skipped. The run's record lets only
// one machine run the job, however late the others wake.
func (a *acquisition) acquireAfterRecovery() error {
	names := quoteNames(a.Names)
	a.leases.log.warnThrottled("delay "+names, fmt.Errorf("lease %s is delayed: %s", names, describeRecovery(a.recoveryEnd)))
	for {
		a.until = max(a.recoveryEnd, now()) + delayedOutageTimeout
		a.sleepWhileDelayed()
		goesOn := false
		err := a.retry(func() error {
			refusal := a.attemptOnce()
			if !errors.Is(refusal, ErrNotAcquired) {
				return refusal
			}
			var err error
			if goesOn, err = a.staysDelayed(); err != nil {
				return err
			}
			return refusal
		})
		if !goesOn {
			// Keep counts from the grant, so at its full length it would make every machine skip the next period.
			a.options.keep = max(a.options.keep-(now()-a.began), min(a.options.keep, minDelayedKeep))
			return err
		}
	}
}

func (a *acquisition) sleepWhileDelayed() {
	wakeAt := now() + delayedRetryInterval
	if a.recoveryEnd != 0 {
		wakeAt = min(a.recoveryEnd, now()+recoveryCheckInterval)
	}
	a.components.connections.endTenure() // A borrowed connection goes back to its pool meanwhile.
	sleep(a.ctx.Done(), wakeAt)
	a.components.connections.tenures.Add(1)
}

// staysDelayed reports whether a delayed job that was just refused should try again.
func (a *acquisition) staysDelayed() (bool, error) {
	if a.recoveryEnd != 0 {
		return true, nil
	}
	var response string
	err := a.components.connections.call(a.ctx, a.newRequest(forCall), func(s *session) (err error) {
		response, err = s.execute(a.ctx, a.options.attemptTimeout(),
			query(sqlRunIsPending, a.Names[0], a.RunKey, cmp.Or[any](a.options.run.attempts, "1"), interval(now()-a.began)))
		return err
	})
	return response == "true", err
}
