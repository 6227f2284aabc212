package lease

import "sync"

// A leaseState is one of the states in doc/internals/libraries.md. The last one, ended, is marked by Lease.ended,
// because it has a result, and is guarded by another mutex.
type leaseState int

const (
	stateAcquiring leaseState = iota // The application does not have the lease yet, so it gets no events.
	stateHeld
	stateLost      // The application has been signalled, but has not stopped yet.
	stateReleasing // The application has stopped.
)

// A tenure is the state and the deadline of a lease. The application, the clock and the renewer all use it from their
// own goroutines.
//
// Invariant: Err returns an error before the lease expires, provided that the clocks run at the same rate. The TTL
// counts from when the last successful request was sent. A loss is final.
type tenure struct {
	mutex     sync.Mutex // It guards the fields below, and is never held during I/O or a call to the application.
	state     leaseState
	renewedAt instant // This is when the last successful attempt or renewal was sent.
	// The lease is lost at stopAt, unless a renewal succeeds first.
	stopAt     instant
	renewalErr error // This is the error of the last renewal, if it failed.
	loss       error
}

// Err returns nil while the lease is held, and an ErrLost once it has been lost, released or handed over. It reads the
// clock, and never blocks. context.Cause returns the same error for the lease's context.
func (l *Lease) Err() error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.check()
}

// check is Err for a caller that holds the mutex.
func (l *Lease) check() error {
	if l.loss != nil || now() < l.stopAt {
		return l.loss
	}
	if l.renewalErr != nil {
		return l.signalLoss(oneLine(l.renewalErr), nil)
	}
	return l.signalLoss("it could not be renewed in time", nil)
}

// isLost reports whether the lease was lost, and its release has not begun.
func (l *Lease) isLost() bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.check() != nil && l.state != stateReleasing
}

// signalLoss is lose for a caller that holds the mutex.
func (l *Lease) signalLoss(reason string, cause error) error {
	if l.loss == nil {
		l.loss = &lossError{l.Names, reason, cause}
		l.cancel(l.loss)
		if l.state == stateHeld {
			l.state = stateLost
			l.reportLoss(l.loss, reason, l.renewedAt)
		}
	}
	return l.loss
}

// reportLoss logs a loss and emits its event. Losses with the same reason share a line in the log.
func (l *Lease) reportLoss(loss error, reason string, renewedAt instant) {
	l.leases.log.warnThrottled(reason, loss)
	l.emit("loss", renewedAt)
}

// lose marks the lease as lost, and cancels its context. It returns the loss, which may have an earlier reason.
func (l *Lease) lose(reason string, cause error) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.signalLoss(reason, cause)
}

// shutDown ends an acquisition with ErrClosed, or signals a loss to the holder.
func (l *Lease) shutDown() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	cause := ErrClosed
	if l.state == stateHeld {
		cause = nil
	}
	_ = l.signalLoss(ErrClosed.Error(), cause)
}

// markHeld moves the lease to the state held, unless it has already been lost, in which case it returns the loss.
func (l *Lease) markHeld(called instant) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.check() == nil {
		l.state = stateHeld
		l.emit("grant", called)
	}
	return l.loss
}

// beginRelease moves the lease to the state releasing, and cancels its context without reporting a loss. It returns any
// earlier loss.
func (l *Lease) beginRelease(reason string) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	loss := l.check()
	l.state = stateReleasing
	_ = l.signalLoss(reason, nil)
	return loss
}

// deadline signals a loss that is due, and returns when to check again.
func (l *Lease) deadline() instant {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.check() != nil {
		return never
	}
	return l.stopAt
}

// countFrom restarts the TTL from the instant at which a successful request was sent. If the deadline has already
// passed, the lease is lost, even if nothing has noticed that yet.
func (l *Lease) countFrom(sent instant) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.renewedAt = sent
	if l.check() == nil {
		l.stopAt, l.renewalErr = add(sent, l.options.timeUntilLoss()), nil
		l.leases.clock.alarm.set(l.stopAt)
	}
	if l.state == stateHeld {
		l.emit("renewal", sent)
	}
}

func (l *Lease) lastRenewal() instant {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.renewedAt
}

// expiresAt returns the earliest time at which the server can let the tenure expire.
func (l *Lease) expiresAt() instant { return add(l.lastRenewal(), l.options.ttl) }

// noteRenewalError keeps the error of a renewal as the reason for a loss that may follow.
func (l *Lease) noteRenewalError(err error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.renewalErr = err
}
