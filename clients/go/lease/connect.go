package lease

import (
	"context"
	"time"
)

// This file opens the library's own connections, and records the failures by which policy.go paces the attempts.

// A connectFailure records that the server had no free connection slot. With a Fallback, it records any failure to
// connect.
type connectFailure struct {
	err error
	at  instant
}

// isWithin reports whether there was a failure, and it is more recent than that.
func (f *connectFailure) isWithin(period time.Duration) bool { return f != nil && now()-f.at < period }

// openOwn connects. A renewal also queues meanwhile, and takes any session that is returned or borrowed first, because
// connecting can take longer than a lease has left, whereas calls occupy all sessions only for a moment.
func (c *connections) openOwn(ctx context.Context, req request, chosen choice) (*session, error) {
	if req.purpose != forRenewal {
		return c.connect(ctx, req)
	}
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
	if chosen == borrowAndConnect {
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
		c.connecting.Add(1)
		defer c.connecting.Add(-1)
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
