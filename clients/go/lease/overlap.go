package lease

import (
	"context"
	"sync/atomic"
	"time"
)

// overlap lets a batch go while the previous statement is still running. A batch waits only while that pays, which is
// when some statement within fastCallWindow took less than fastCallTime for each call in it. Otherwise it goes on a spare
// session, and if calls had to queue for lack of one, the library opens another. Any goroutine may use it.
//
// Invariant: it never borrows, and leaves the renewer an idle session. No call waits for the connection that it opens,
// or learns that connecting failed.
type overlap struct {
	connections *connections
	freed       chan struct{} // A value tells the waiting batch that there may be a spare session now.
	running     atomic.Int64  // This many batches and single calls have a session, or are about to get one.
	fastAt      atomic.Int64  // This is the instant of the latest fast response.
	isSlow      atomic.Bool
	isAllowed   atomic.Bool  // The server had spare slots at the last check.
	growAt      atomic.Int64 // No connection is opened before this instant, which is never while one is being opened.
}

func newOverlap(c *connections) *overlap {
	o := &overlap{connections: c, freed: make(chan struct{}, 1)}
	o.fastAt.Store(int64(now()))
	return o
}

// noteResponse uses the time for each call, because the large batches of a busy local server would also look slow.
func (o *overlap) noteResponse(sent instant, calls int) {
	at := now()
	if at-sent < time.Duration(calls)*fastCallTime {
		o.fastAt.Store(int64(at))
	}
	o.isSlow.Store(at > instant(o.fastAt.Load())+fastCallWindow)
}

func (o *overlap) wakeBatch() {
	select {
	case o.freed <- struct{}{}:
	default:
	}
}

// checkOut returns a spare session for connections.callOn if the server is slow, or nil. It never blocks. The server
// must have spare slots even for an idle session, because the next call may have to open another one.
func (o *overlap) checkOut() *session {
	if !o.isSlow.Load() || !o.isAllowed.Load() {
		return nil
	}
	return o.takeSpare()
}

func (o *overlap) takeSpare() *session {
	c := o.connections
	if !c.trySlot() {
		return nil
	}
	s := c.takeSpare(int(o.running.Load()))
	if s == nil {
		c.freeSlot()
	}
	return s
}

func (o *overlap) mayGrow() bool {
	c := o.connections
	return o.isSlow.Load() && now() >= instant(o.growAt.Load()) && (!o.isAllowed.Load() || c.isBelowLimit()) &&
		!c.isClosed.Load() && !c.source.prefersPool() && !c.lastFailure.Load().isWithin(connectFailureWindow)
}

// grow opens a connection in the background if the server has enough to spare. Only the waiting batch calls it. That
// batch waits for the check as for any previous statement, because it would otherwise need another session.
func (o *overlap) grow() {
	s := o.takeSpare()
	if s == nil {
		return
	}
	o.growAt.Store(int64(never))
	c, role, checked := o.connections, s.server.role, make(chan struct{})
	c.background.start(func() {
		defer close(checked)
		c.callOn(s, func(s *session) {
			response, _ := queryHasSpare(s, maxUsageForOverlap, statementTimeout)
			o.isAllowed.Store(response == "true")
		})
	})
	go func() { // Close does not wait for this.
		<-checked
		if o.isAllowed.Load() && o.connect(role) {
			o.growAt.Store(0)
		} else {
			o.growAt.Store(int64(now() + overlapRetryInterval))
		}
		o.wakeBatch()
	}()
	sleep(checked, now()+slowBatchDelay)
}

// connect adds an idle session, and reports whether it did. It occupies a slot, to stay within the setting Connections.
func (o *overlap) connect(role string) bool {
	c := o.connections
	if !c.isBelowLimit() || !c.trySlot() {
		return false
	}
	defer c.freeSlot()
	s, err := c.source.connect(connectTimeout)
	if err != nil {
		return false
	}
	// Another role could not renew or release the leases. If no session is left, Close has probably run meanwhile.
	if s.prepare(context.Background(), statementTimeout) != nil || s.server.role != role || !c.hasSessions() {
		s.end()
		return false
	}
	c.adopt(s)
	return true
}
