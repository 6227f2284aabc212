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

// Release releases the lease before the work returns, and ends the context of the work. Run then reports no loss,
// also if the work returns the error of its context. Release returns an ErrLost if the lease was lost before.
// A second call changes nothing.
//
// A release that waits for an open fence goes on in the background after 0.2 seconds, as it does at the end of Run.
// With Once or OncePer, call Finish first: only the holder can record the outcome.
func (l *Lease) Release() error {
	l.ending.Lock()
	defer l.ending.Unlock()
	if l.end == nil {
		if l.hasOpenRun() && l.Err() == nil {
			return errors.New("the lease of a run cannot be released before Finish")
		}
		l.end = l.giveUp(nil)
		l.end.isByWork = true
	}
	return l.end.err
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
	limit := lossLimit
	err := l.stopWork("it was released")
	if err == nil {
		limit = releaseLimit
		err = l.recordRun(failure)
	}
	l.leases.renewer.remove(l)
	answer := l.release(limit, l.options.keep, l.expiresAt())
	if err == nil && answer == no {
		err = &lossError{l.Names, "it had ended before the work", nil}
		l.leases.log.say(err.Error())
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

// release ends the tenure of each lease, unless it has expired. The limit is for a server that fails or is silent.
//
// An open fence can be the caller's own, and end only after Run. So a release that meets a lock occupies no
// connection between its requests, and soon goes on in the background. So does one that gets no connection.
func (l *Lease) release(limit, keep time.Duration, expiry instant) verdict {
	began := now()
	if !l.mayHold.Load() || began >= expiry {
		return unknown
	}
	r := &release{lease: l, limit: clamp(expiry-began, 0, limit), keep: keep}
	if answer, isBlocked := r.repeat(began + fenceLimit); !isBlocked {
		return answer
	}
	l.leases.busy.Add(1)
	l.leases.releases.Add(1)
	go func() {
		defer l.leases.busy.Done()
		defer l.leases.releases.Add(-1)
		if _, isBlocked := r.repeat(expiry); isBlocked {
			l.complain("release", errors.New("a transaction has used it, or no connection was free, until its expiry"))
		}
	}()
	return unknown
}

type release struct {
	lease              *Lease
	limit, keep, pause time.Duration
	isInDoubt          bool // an earlier request can have released the lease
}

// repeat asks until nothing blocks the release, or until then.
func (r *release) repeat(until instant) (answer verdict, isBlocked bool) {
	for {
		time.Sleep(r.pause)
		err := r.lease.persist("release", r.limit, func(ctx context.Context, s *session) error {
			released, err := s.ask(ctx, never, r.lease.releaseStatement(s.server, r.keep))
			r.isInDoubt = r.isInDoubt || isUnanswered(err)
			if released == "true" {
				answer = yes
			} else if err == nil && !r.isInDoubt {
				answer = no
			}
			return err
		})
		isBlocked = hasState(err, "55P03") || errors.Is(err, errNoConnection)
		r.pause = clamp(2*r.pause, 30*time.Millisecond, time.Second/2)
		if !isBlocked || now()+r.pause > until {
			return answer, isBlocked
		}
	}
}
