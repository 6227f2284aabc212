package lease

import (
	"context"
	"time"
)

// This file gets new sessions for connections. It decides between a login and the application's pool.

// A refusal tells that the server had no room for a connection. Beside a Fallback, it tells of any login that failed.
type connectFailure struct {
	err error
	at  instant
}

// logInOrTakeTurn returns a new session, or one that comes back or is borrowed before. A login can take longer than a
// lease has left, while calls have all sessions only for a moment.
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
		sleep(connecting.Done(), now()+headStart)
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

// mustShare returns whether a new session would have another role than the leases, which still have one that answers.
func (c *connections) mustShare(req request) bool {
	return c.isRetired.Load() && !req.isRetry && c.hasSessions()
}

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

// isUrgent returns whether a renewal cannot count on the Fallback.
func (c *connections) isUrgent(req request) bool {
	return req.purpose == forRenewal && c.isPoolSuspect()
}

// obstacle returns why no login is tried now, or nil.
func (c *connections) reasonNotToConnect(req request) error {
	if c.isUrgent(req) { // after a failover, a pool can be full of connections that the new server does not count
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
			delay = tightConnectRetryInterval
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
