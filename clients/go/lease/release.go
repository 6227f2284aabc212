package lease

import (
	"context"
	"errors"
	"time"
)

// An end tells how a tenure was given up.
type end struct {
	err         error // a loss, or why the run is not on record
	isByWork    bool  // by Release or HandOver
	isConfirmed bool  // the server has answered that the lease was held until then
}

// Release ends a lease from Acquire, or that of Run before the work returns. It ends the context of the lease. Run then
// reports no loss, also if the work returns the error of its context. Release returns an ErrLost if the lease was lost
// before. A second call changes nothing.
//
// A release goes on in the background after 0.2 seconds at an open fence, and after 5 seconds without the server.
// With Once or OncePer, call Finish first: only the holder can record the outcome.
func (l *Lease) Release() error {
	l.ending.Lock()
	defer l.ending.Unlock()
	if l.end == nil {
		if l.hasOpenRun() && l.Err() == nil {
			return errors.New("the lease of a run cannot be released before Finish")
		}
		l.endByWork(l.giveUp(nil))
	}
	return l.end.err
}

func (l *Lease) endByWork(how *end) {
	if l.end, how.isByWork = how, true; l.isAcquired {
		l.leases.retire(l)
	}
}

// leave ends the tenure after the work has returned that error.
func (l *Lease) leave(failure error) *end {
	l.ending.Lock()
	defer l.ending.Unlock()
	if l.end == nil {
		l.end = l.giveUp(failure)
	}
	return l.end
}

func (l *Lease) giveUp(failure error) *end {
	r := release{lease: l, limit: lossLimit, keep: l.options.keep}
	err := l.stopWork("it was released")
	wasHeld := err == nil
	if wasHeld {
		err = l.recordRun(failure)
		r.limit, r.isReported = releaseLimit, !errors.Is(err, ErrLost)
	}
	r.expiry = l.expiresAt()
	answer := r.run()
	if err == nil && answer == no {
		err = &lossError{l.Names, "it had ended before the work", nil}
	}
	if wasHeld && errors.Is(err, ErrLost) {
		l.announce(err, "ended", l.lastRenewal())
	}
	if err == nil && answer == yes && failure == nil {
		err = l.checkFinish()
	}
	return &end{err: err, isConfirmed: answer == yes}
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
	isReported  bool // as an event

	patience  time.Duration // for an answer
	pause     time.Duration // after a lock
	outage    outage
	isInDoubt bool // an earlier request can have released the lease
	answer    verdict
}

func (r release) run() verdict {
	l := r.lease
	l.leases.renewer.remove(l)
	began, lateBatch := now(), l.lateBatch
	if !l.mayHold.Load() && lateBatch == nil || began >= r.expiry {
		return unknown
	}
	r.patience = clamp(r.limit, 0, releaseLimit/2)
	if (lateBatch == nil || isClosed(lateBatch)) && r.repeat(began, clamp(began+r.limit, 0, r.expiry), began+fenceLimit) {
		return r.answer
	}
	l.leases.enter()
	l.leases.background.start(func() {
		defer l.leases.leave()
		if lateBatch != nil { // whose grant could come after the release
			<-lateBatch
		}
		if r.patience = tryLimit; !r.repeat(now(), r.expiry, r.expiry) && r.pause > 0 {
			l.complain("release", errors.New("a transaction has used it until its expiry"))
		}
	})
	return unknown
}

// repeat asks until then, or at a lock until the second instant. It returns false if a later request could succeed.
func (r *release) repeat(at, until, atLockUntil instant) (isOver bool) {
	for l := r.lease; at < until; at = now() {
		switch err := r.ask(at, until); {
		case err == nil:
			if r.answer != no && r.isReported {
				l.report("release", at)
			}
			return true
		case hasState(err, "55P03"):
			if r.pause = clamp(2*r.pause, 30*time.Millisecond, time.Second/2); now()+r.pause > atLockUntil {
				return false
			}
			time.Sleep(r.pause)
		default:
			again := r.outage.add("release", l, err, time.Second/2, releaseLimit)
			if isFinal(err) || refusesLogin(err) || l.leases.isClosed.Load() && again-r.outage.since > releaseLimit {
				return true
			}
			sleep(nil, clamp(again, 0, until))
		}
	}
	return false
}

func (r *release) ask(at, until instant) (err error) {
	l, released := r.lease, ""
	own := &change{lease: l, isRelease: true, time: r.keep, patience: clamp(r.patience, 0, until-at),
		demand: demand{began: at, until: until, login: l.options.connect()}}
	alone := func() {
		r.isInDoubt = r.isInDoubt || own.isInDoubt
		ctx, cancel := context.WithTimeout(context.Background(), until-now())
		defer cancel()
		err = l.leases.connections.call(ctx, own.demand, func(s *session) (err error) {
			released, err = s.ask(ctx, r.patience, l.releaseStatement(s.server, r.keep))
			r.isInDoubt = r.isInDoubt || isUnanswered(err)
			return err
		})
	}
	if r.pause > 0 { // a batch could not tell of the lock
		alone()
	} else if answer := l.leases.batches.make(context.Background(), own, alone); answer != "" {
		released = answer
	}
	if released == "true" || released == "1" {
		r.answer = yes
	} else if err == nil && !r.isInDoubt {
		r.answer = no
	}
	return err
}
