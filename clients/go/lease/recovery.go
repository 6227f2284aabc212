package lease

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// This file handles the recovery period after a failover or crash, in which the server grants no lease.
//
// Invariant: a job that is due in that period is delayed, and then runs on one machine.

// A recoveryPeriod is the latest period that an attempt has reported. Any goroutine may use it.
type recoveryPeriod struct {
	end, warnedUntil atomic.Int64 // Both are instants.
}

// A recoveryError is an ErrNotAcquired whose reason is the period.
type recoveryError string

func (e recoveryError) Error() string { return string(e) }
func (recoveryError) Unwrap() error   { return ErrNotAcquired }

// cutRecoveryEnd removes the prefix of withRecoveryEnd from a response. end is 0 unless a period was in force.
func cutRecoveryEnd(response string) (result string, end instant) {
	left, result, _ := strings.Cut(response, " ")
	if left == "" {
		return result, 0
	}
	seconds, _ := strconv.ParseFloat(left, 64)
	return result, now() + max(time.Duration(seconds*float64(time.Second)), 1)
}

func describeRecovery(end instant) string {
	seconds := max(end-now()+time.Second-1, time.Second) / time.Second
	return fmt.Sprintf("the server grants no leases for another %d s, because it is recovering from a failover or crash", seconds)
}

// noteRecoveryEnd stores what the latest attempt has reported, also for the waiters that queue inside this process.
func (a *acquisition) noteRecoveryEnd(end instant) {
	a.recoveryEnd = end
	if end != 0 {
		a.metRecovery = true
		a.leases.recovery.end.Store(int64(end))
	}
}

// refusal returns the error of a call that has reached its limit. It also logs a period once, because applications tend to ignore
// ErrNotAcquired.
func (a *acquisition) refusal() error {
	period := &a.leases.recovery
	end, at := period.end.Load(), int64(now())
	if at >= end {
		return a.notAcquired()
	}
	err := recoveryError(fmt.Sprintf("lease %s was not acquired: %s", quoteNames(a.Names), describeRecovery(instant(end))))
	if period.warnedUntil.Swap(end) <= at {
		a.leases.log.warn(err.Error())
	}
	return err
}

// isJobWithoutWait reports whether a period delays the call. Every other call has its own limit.
func (a *acquisition) isJobWithoutWait() bool { return !a.isFromAcquire && a.options.wait == 0 }

// attemptAfterRecovery makes the only attempt of a job, and repeats it at the end of each period that refuses it.
// Waiting on the server instead would run a short job on every machine, one after the other.
func (a *acquisition) attemptAfterRecovery() error {
	for isFirst := true; ; isFirst = false {
		if err := a.retry(a.attemptAndWait); a.recoveryEnd == 0 || !errors.Is(err, ErrNotAcquired) {
			return err
		}
		if isFirst {
			names := quoteNames(a.Names)
			a.leases.log.warnThrottled("delay "+names, fmt.Errorf("lease %s is delayed: %s", names, describeRecovery(a.recoveryEnd)))
		}
		a.components.connections.endTenure() // A borrowed connection goes back to its pool meanwhile.
		sleep(a.ctx.Done(), a.recoveryEnd)
		a.components.connections.tenures.Add(1)
		a.began = now()
		a.until = a.began
	}
}

// outlastRivals holds the lease of a delayed job until the other machines, which wake at the same moment, have been
// refused.
func (a *acquisition) outlastRivals() error {
	if !a.metRecovery || !a.isJobWithoutWait() {
		return nil
	}
	sleep(a.ctx.Done(), now()+a.options.delayedStartPause())
	if err := a.Err(); err != nil {
		return err
	}
	return a.ctx.Err()
}
