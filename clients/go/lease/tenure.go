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

// A tenure is the state of a lease between its grant and its end.
//
// Invariant: Err is not nil before the lease expires, on clocks that run at the same rate. The time counts from
// when the last renewal that succeeded was sent. A lease that is lost stays lost.
type tenure struct {
	mutex      sync.Mutex // for all below
	state      leaseState
	renewedAt  instant // when the grant or the last renewal that succeeded was sent
	stopAt     instant
	renewalErr error // of the last renewal
	loss       error
}

// Err returns an ErrLost if the lease is lost, released or handed over, else nil. It reads the clock, and does not wait.
// Since Go 1.20, context.Cause returns the same for the context of the work.
func (l *Lease) Err() error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.check()
}

// check is Err for a caller that has locked the mutex.
func (l *Lease) check() error {
	if l.loss != nil || now() < l.stopAt {
		return l.loss
	}
	if l.renewalErr != nil {
		return l.signalLoss(oneLine(l.renewalErr), nil)
	}
	return l.signalLoss("it could not be renewed in time", nil)
}

// tell is lose for a caller that has locked the mutex.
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

// announce passes a loss to the log and the function for events. Losses for one reason share a line.
func (l *Lease) reportLoss(loss error, reason string, renewedAt instant) {
	l.leases.log.warnThrottled(reason, loss)
	l.emit("loss", renewedAt)
}

// lose makes the lease count as lost from now on. It returns why it was lost, which may be an earlier reason.
func (l *Lease) lose(reason string, cause error) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.signalLoss(reason, cause)
}

// shutDown ends the wait with ErrClosed, or the work with a loss.
func (l *Lease) shutDown() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	cause := ErrClosed
	if l.state == stateHeld {
		cause = nil
	}
	_ = l.signalLoss(ErrClosed.Error(), cause)
}

// startWork notes that the work begins, unless it returns a loss.
func (l *Lease) markHeld(called instant) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.check() == nil {
		l.state = stateHeld
		l.emit("grant", called)
	}
	return l.loss
}

// stopWork ends the work on purpose. It returns the loss that came before, or nil.
func (l *Lease) beginRelease(reason string) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	loss := l.check()
	l.state = stateReleasing
	_ = l.signalLoss(reason, nil)
	return loss
}

// deadline tells the work of a loss that is due. It returns when to look again.
func (l *Lease) deadline() instant {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.check() != nil {
		return never
	}
	return l.stopAt
}

// countFrom puts off the loss, as a request that was sent then has succeeded. A loss that no call has noticed yet is
// final, too.
func (l *Lease) countFrom(sent instant) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.renewedAt = sent
	if l.check() == nil {
		l.stopAt, l.renewalErr = add(sent, l.options.usable()), nil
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

// noteTrouble keeps the error of a renewal, as the reason for a loss that may follow.
func (l *Lease) noteRenewalError(err error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.renewalErr = err
}
