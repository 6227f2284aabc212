package lease

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
)

// A recorder keeps the records of many runs from using up the connections while the table of runs is locked. The
// goroutines of all records share it.
type recorder struct {
	lockedUntil atomic.Int64  // Until this instant, no record waits for a lock.
	retrySlot   chan struct{} // It lets one record at a time retry.
}

func newRecorder() *recorder { return &recorder{retrySlot: make(chan struct{}, 1)} }

func (r *recorder) isLocked() bool { return now() < instant(r.lockedUntil.Load()) }
func (r *recorder) noteLock()      { r.lockedUntil.Store(int64(now() + lockedTableWindow)) }

// A record writes the outcome of a run while the lease is still being renewed. One goroutine uses it.
//
// Invariant: it never waits for a lock on the session that the renewer needs. A statement that does not wait needs
// set_config, after which a proxy may pin the connection, so the first attempt requests a second session instead.
type record struct {
	*Lease
	failure any // This is the detail of a failure, or nil for a success.

	isRetry, isInDoubt, hasWaited bool
}

func detailOf(failure error) string {
	return strings.ToValidUTF8(strings.ReplaceAll(fmt.Sprintf("%.2000v", failure), "\x00", ""), "?")
}

func (l *Lease) recordFailure(detail string, timeout time.Duration) error {
	err := l.record(detail, timeout)
	if hasState(err, "22P05") { // The database's encoding lacks a character of the detail.
		err = l.record(fmt.Sprintf("%+q", detail), timeout)
	}
	return err
}

// record retries until the timeout, the lease's expiry or Shutdown, but for at least runRetryWindow.
func (l *Lease) record(failure any, timeout time.Duration) error {
	r, began := &record{Lease: l, failure: failure}, now()
	return l.retryForRun("record the run of", func() instant {
		if l.leases.isShutDown.Load() {
			return began
		}
		return min(l.expiresAt(), began+timeout)
	}, r.write)
}

// write retries for as long as a lock blocks the record, until the deadline.
func (r *record) write(deadline func() instant) error {
	err := r.attempt(deadline())
	// An open transaction of Finish decides the outcome. One that has ended in the driver can keep its lock for a moment.
	if r.isFinished.Load() && hasState(err, "55P03") && !r.hasFinishEnded() {
		return nil
	}
	for hasState(err, "55P03") && now() < deadline() {
		if !r.hasWaited {
			r.hasWaited = true
			r.leases.log.warnThrottled("record", fmt.Errorf("could not yet record the run of lease %s, retrying: "+
				"another transaction holds a table or row lock (see pg_locks if this persists)", quoteNames(r.Names)))
		}
		err = r.retryInSlot(deadline, err)
	}
	return err
}

// retryInSlot makes an attempt if it gets the retry slot, and otherwise returns lockErr. It keeps the slot during the
// delay after a lock.
func (r *record) retryInSlot(deadline func() instant, lockErr error) error {
	retrySlot, timer := r.components.recorder.retrySlot, time.NewTimer(recordRetryInterval)
	defer timer.Stop()
	select {
	case retrySlot <- struct{}{}:
		defer func() { <-retrySlot }()
	case <-timer.C:
		return lockErr
	}
	err := r.attempt(max(deadline(), now()+recordLockTimeout))
	if hasState(err, "55P03") {
		time.Sleep(recordRetryInterval)
	}
	return err
}

func (r *record) attempt(until instant) error {
	recorder, req := r.components.recorder, newRequest(forRecord, r.options.timeouts)
	if r.isRetry || r.isFinished.Load() || recorder.isLocked() {
		req = newRequest(forRetry, r.options.timeouts)
	}
	defer func() { r.isRetry = true }()
	return r.callUntil(until, req, func(ctx context.Context, s *session) error {
		statement, timeout := r.finishStatement(r.failure), recordLockTimeout
		if !s.mayBlock || r.isRetry || recorder.isLocked() {
			statement.text, timeout = statement.text+" WHERE "+sqlNowaitCondition, never
		}
		_, err := s.execute(ctx, timeout, statement)
		if isUnresponsive(err) || hasState(err, "55P03") && !r.isFinished.Load() {
			recorder.noteLock()
		}
		r.isRetry, r.isInDoubt = true, r.isInDoubt || leavesInDoubt(err)
		return r.interpret(ctx, s, err)
	})
}

// interpret ignores the server's refusal if the run already has its outcome, which an attempt in doubt may have
// written.
func (r *record) interpret(ctx context.Context, s *session, err error) error {
	hasOutcome := hasState(err, "55000")
	if r.failure != nil && hasOutcome {
		return nil
	}
	if r.failure == nil && (hasOutcome || hasState(err, "LEASE") && r.isInDoubt) {
		state, checkErr := s.execute(ctx, never, r.runStateStatement())
		if checkErr != nil || state == "succeeded" {
			return checkErr
		}
	}
	return err
}

// checkFinish returns an error if the server says that the transaction of Finish has not committed. Call it only after
// Finish, once that transaction has ended.
func (l *Lease) checkFinish() error {
	state, err := l.components.connections.execute(context.Background(), forCall, l.options.timeouts, l.runStateStatement())
	if err == nil && state != "succeeded" {
		return fmt.Errorf("the run of lease %s was not recorded as a success: "+
			"the transaction that called Finish did not commit; the job may run again", quoteNames(l.Names))
	}
	return nil
}
