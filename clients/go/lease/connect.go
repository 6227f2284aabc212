package lease

import (
	"context"
	"time"
)

// This file opens the library's own connections, and paces the attempts while connecting fails.

// A connectFailure records that the server had no free connection slot. With a Fallback, it records any failure to
// connect.
type connectFailure struct {
	err error
	at  instant
}

// connectOrQueue connects for a renewal, but takes any session that is returned or borrowed first. Connecting can take
// longer than a lease has left, whereas calls occupy all sessions only for a moment.
func (c *connections) connectOrQueue(ctx context.Context, req request, alsoBorrows bool) (*session, error) {
	connecting, cancel := context.WithCancel(ctx)
	defer cancel()
	position, returned := c.enqueueRenewal(), make(chan *session)
	go func() {
		got := <-position
		if got.value != nil {
			cancel()
		}
		returned <- got.value
	}()
	if alsoBorrows {
		go c.borrowForQueue()
		sleep(connecting.Done(), now()+poolHeadStart)
	}
	created, err := c.connect(connecting, req)
	c.dequeue(position)
	s := <-returned
	if s == nil {
		return created, err
	}
	if err == nil {
		c.put(created)
	}
	return s, nil
}

// mustShare reports whether a new session would have the wrong role, while the leases still have a session that
// responds.
func (c *connections) mustShare(req request) bool {
	return c.isRetired.Load() && !req.isRetry && c.hasSessions()
}

// connect opens an own connection. If the caller stops waiting for it, the connection is kept for the next caller.
func (c *connections) connect(ctx context.Context, req request) (*session, error) {
	if err := c.reasonNotToConnect(req); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, errTimedOut
	}
	timeout, mayFallBack := req.until-now(), c.source.mayFallBack()
	if mayFallBack {
		timeout = min(timeout, fallbackTimeout)
	} else if !c.source.hasUserTimeout {
		timeout = min(timeout, c.timeLeft(req))
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	ended := make(chan struct{})
	s, err := await(waiting, func() (*session, error) {
		defer close(ended)
		return c.source.connect(req.connectTimeout)
	}, c.adopt)
	if err == nil {
		c.add(s, req.purpose)
		return s, nil
	}
	if ctx.Err() != nil {
		return nil, err
	}
	if isTimeout(err) {
		err = slowConnect{err}
	}
	if mayFallBack {
		c.pendingConnect.Store(&ended)
	}
	if isOutOfConnections(err) || mayFallBack {
		c.lastFailure.Store(&connectFailure{err, now()})
	}
	return nil, err
}

// isUrgent reports whether the request is for a renewal that cannot rely on the Fallback.
func (c *connections) isUrgent(req request) bool {
	return req.purpose == forRenewal && c.isPoolSuspect()
}

// reasonNotToConnect returns the error to report instead of connecting now, or nil.
func (c *connections) reasonNotToConnect(req request) error {
	if c.isUrgent(req) { // After a failover, a pool can be full of connections that the new server does not count.
		return nil
	}
	if c.source.policy != nil && c.source.policy.poolFillsLimit() {
		return errPoolHasLimit
	}
	last, delay := c.lastFailure.Load(), connectRetryInterval
	if last == nil {
		return nil
	}
	if req.purpose != forRenewal {
		if late := c.pendingConnect.Load(); late != nil && !isClosed(*late) {
			return last.err
		}
		if c.source.prefersPool() {
			delay = refusalWindow
		}
	}
	if now()-last.at < delay {
		return last.err
	}
	return nil
}

func (c *connections) hasConnectFailedWithin(period time.Duration) bool {
	last := c.lastFailure.Load()
	return last != nil && now()-last.at < period
}
