package lease

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"
)

// An end tells how a tenure was given up.
type end struct {
	err         error // a loss, or why the run is not on record
	isExplicit  bool  // by Release or HandOver
	isConfirmed bool  // the server has answered that the lease was held until then
	isDeferred  bool  // the release has met a fence, and goes on in the background
}

// Release ends a lease from Acquire, or that of Run before the work returns. It ends the context of the lease. Run then
// reports no loss, also if the work returns the error of its context. Release returns an ErrLost if the lease was lost
// before. A second call changes nothing.
//
// A release goes on in the background at once if the transaction of Fence or Finish is still open. It also does after
// 0.2 seconds at another open fence, and after 5 seconds without the server.
// With Once or OncePer, call Finish first: only the holder can record the outcome.
func (l *Lease) Release() error {
	l.endMutex.Lock()
	defer l.endMutex.Unlock()
	if l.end == nil {
		if l.hasOpenRun() && l.Err() == nil {
			return errors.New("the lease of a run cannot be released before Finish")
		}
		l.endExplicitly(l.giveUp(nil))
	}
	return l.end.err
}

func (l *Lease) endExplicitly(how *end) {
	how.isExplicit = true
	l.end = how
	if l.isFromAcquire {
		l.leases.unregister(l)
	}
}

// leave ends the tenure after the work has returned that error.
func (l *Lease) endAfterCallback(failure error) *end {
	l.endMutex.Lock()
	defer l.endMutex.Unlock()
	if l.end == nil {
		l.end = l.giveUp(failure)
	}
	return l.end
}

func (l *Lease) giveUp(failure error) *end {
	if loss := l.beginRelease("it was released"); loss != nil {
		return l.releaseAfterWork(false, loss)
	}
	l.awaitRollback(failure != nil || l.isFinished.Load())
	if failure != nil {
		return l.giveUpAfterFailure(failure)
	}
	tx := l.finishTx.Load()
	hasFinishEnded := tx != nil && !tx.isOpen()
	how := l.releaseAfterWork(true, l.recordSuccess())
	if how.err == nil && (how.isConfirmed || how.isDeferred && hasFinishEnded) {
		how.err = l.checkFinish()
	}
	return how
}

// giveUpAfterFailure keeps the caller for a few seconds at most. A record that takes longer goes on in the background,
// where the lease is still renewed, because only the holder can write the record.
func (l *Lease) giveUpAfterFailure(failure error) *end {
	if l.RunAttempt == 0 {
		return l.releaseAfterWork(true, nil)
	}
	detail := detailOf(failure)
	err := l.recordFailure(detail, 0)
	if err == nil || isPermanentForRun(err) || l.leases.isClosed.Load() {
		return l.releaseAfterWork(true, err)
	}
	l.inBackground(func() { l.releaseAfterWork(true, l.recordFailure(detail, recordTimeout)) })
	return &end{err: err}
}

// releaseAfterWork gets the loss if the lease was not held until the end of the work, and otherwise the error of the record.
func (l *Lease) releaseAfterWork(wasHeld bool, err error) *end {
	r := release{lease: l, limit: lostReleaseTimeout, keep: l.options.keep}
	if wasHeld {
		r.limit, r.isReported = releaseTimeout, !errors.Is(err, ErrLost)
	}
	r.expiry = l.expiresAt()
	response := r.run()
	if response == no && !errors.Is(err, ErrLost) {
		loss := &lossError{l.Names, l.explainRefusal(r.responder, "it had ended before the work"), nil}
		l.reportLoss(loss, "ended", l.lastRenewal())
		if err == nil {
			err = loss
		}
	} else if wasHeld && !r.isReported {
		l.reportLoss(err, "ended", l.lastRenewal())
	}
	return &end{err: err, isConfirmed: response == yes, isDeferred: response == unknown && (r.delay > 0 || r.quietUntil == never)}
}

// A verdict is the server's answer to whether a lease was held.
type verdict int

const (
	unknown verdict = iota
	yes
	no
)

// A release ends the tenure of each name, unless it has expired. It goes on in the background if the server fails or
// is silent for longer than the limit.
//
// An open fence can be the caller's own, and end only after Run. So a release that meets a lock occupies no
// connection between its requests, and soon goes on in the background, too.
type release struct {
	lease       *Lease
	limit, keep time.Duration
	expiry      instant
	isReported  bool // as an event, unless the caller learns of a loss

	timeout    time.Duration // for an answer
	delay      time.Duration // after a lock
	outage     outage
	isInDoubt  bool // an earlier request can have released the lease
	response   verdict
	sent       instant // the last request
	responder  *server // that has given the answer
	quietUntil instant // the caller's own transaction may still be open, so a lock is no error
}

// errLocked is the 55P03 of a statement that does not raise it.
var errLocked = stateError{"55P03", "the lease is locked"}

func (r *release) run() verdict {
	l := r.lease
	l.components.renewer.remove(l)
	began, lateBatch := now(), l.lateBatch
	if !l.mayHold.Load() && lateBatch == nil || began >= r.expiry {
		r.emit(began)
		return unknown
	}
	r.timeout = min(r.limit, releaseTimeout/2)
	if l.hasOpenFence() {
		r.quietUntil = never
		l.leases.deferredAtFence.Store(l, began)
	} else if (lateBatch == nil || isClosed(lateBatch)) && r.retry(began, min(began+r.limit, r.expiry), began+l.timeoutAtFence()) {
		if r.response != no {
			r.emit(r.sent)
		}
		return r.response
	}
	rest := *r
	l.inBackground(func() { rest.goOn(lateBatch) })
	return unknown
}

// goOn repeats the release in the background, until the lease expires.
func (r *release) goOn(lateBatch <-chan struct{}) {
	l := r.lease
	defer l.leases.deferredAtFence.Delete(l)
	if lateBatch != nil { // whose grant could come after the release
		<-lateBatch
	}
	r.timeout, r.sent = statementTimeout, now()
	if !r.retry(now(), r.expiry, r.expiry) && r.delay > 0 {
		l.warnOfFailure("release", errors.New("a transaction has used it until its expiry"))
	}
	r.emit(r.sent)
}

func (r *release) emit(since instant) {
	if r.isReported {
		r.lease.emit("release", since)
	}
}

// repeat asks until then, or at a lock until the second instant. It returns false if a later request could succeed.
func (r *release) retry(at, until, atLockUntil instant) (isOver bool) {
	l, began := r.lease, at
	for ; at < until; at = now() {
		r.sent = at
		err := r.attempt(at, until)
		switch {
		case err == nil:
			return true
		case hasState(err, "55P03"):
			r.delay = fenceBackoff.clamp(2 * r.delay)
			if err == errLocked {
				r.delay = quietFenceBackoff.clamp((now() - began) / 4)
			}
			if now()+r.delay > atLockUntil {
				return false
			}
			time.Sleep(r.delay)
		default:
			retryAt := r.outage.add("release", l, err, releaseBackoff)
			if isPermanent(err) || isAccessDenied(err) || l.leases.isClosed.Load() && retryAt-r.outage.since > releaseTimeout {
				return true
			}
			sleep(nil, min(retryAt, until))
		}
	}
	return false
}

func (r *release) attempt(at, until instant) (err error) {
	l, released := r.lease, ""
	if r.quietUntil == never && !l.hasOpenFence() {
		r.quietUntil = at + commitTimeout
	}
	op := &operation{lease: l, isRelease: true, duration: r.keep, timeout: min(r.timeout, until-at),
		request: request{began: at, until: until, connectTimeout: l.options.renewalConnectTimeout()}}
	isQuiet := at < r.quietUntil
	alone := func() {
		if isQuiet && op.isSkipped {
			err = errLocked
			return
		}
		r.isInDoubt = r.isInDoubt || op.isInDoubt
		ctx, cancel := context.WithTimeout(context.Background(), until-now())
		defer cancel()
		err = l.components.connections.call(ctx, op.request, func(s *session) (err error) {
			released, err = r.send(ctx, s)
			r.isInDoubt = r.isInDoubt || leavesInDoubt(err)
			return err
		})
	}
	if r.delay > 0 && !isQuiet { // a batch could not tell a lock from an error
		alone()
	} else if response := l.components.batches.submit(context.Background(), op, alone); response != "" {
		released, r.responder = response, op.batch.server
	}
	if released == "true" || released == "1" {
		r.response = yes
	} else if err == nil && !r.isInDoubt {
		r.response = no
	}
	return err
}

// send spares the server's log an error for each request while the caller's own transaction is open.
func (r *release) send(ctx context.Context, s *session) (string, error) {
	r.responder = s.server
	if now() >= r.quietUntil || !s.server.May["lease_release_each"] {
		return s.execute(ctx, r.timeout, r.lease.releaseStatement(s.server, r.keep))
	}
	responses, err := s.execute(ctx, r.timeout, r.lease.quietReleaseStatement(r.keep))
	if hasState(err, "42883", "42501") { // a pooler's session can have an older library, and a role can lose its rights
		r.quietUntil, err = 0, errLocked
	}
	if strings.Contains(responses, "NULL") {
		err = errLocked
	}
	return strconv.FormatBool(err == nil && !strings.Contains(responses, "0")), err
}
