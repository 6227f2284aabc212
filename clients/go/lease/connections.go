package lease

import (
	"context"
	"sync/atomic"
	"time"
)

// connections lends sessions to calls, waits and the renewer. It opens its own if it can, and else borrows.
// Invariant: a caller without a session fails after the source's patience, counted from the last answer to any call.
type connections struct {
	*idleConnections
	source         *source
	slots          chan struct{} // one for each call that has a session, in the order of arrival
	respondedAt    atomic.Int64  // the instant of the last answer to a call
	isRetired      atomic.Bool   // new connections have another role
	isBorrowing    atomic.Bool
	first          atomic.Pointer[server] // of the first session, with whose role a follower compares
	lastFailure    atomic.Pointer[connectFailure]
	pendingConnect atomic.Pointer[chan struct{}] // closed at the end of the last login that a Fallback had to replace
	lastRecount    atomic.Pointer[backgroundCheck]
}

// A demand tells what a session is for, and how long to try for one.
type request struct {
	purpose          purpose
	began, until     instant       // it has at least 2 seconds
	connectTimeout   time.Duration // for each host
	isRetry          bool          // of a statement that got no answer
	mayBeOnlyAttempt bool          // the first request of an acquisition, or one after the end of its wait
	waitNumber       int           // of a wait: the number of waits on the server, with this one
}

type purpose int

const (
	forCall    purpose = iota // a statement that does not wait
	forRenewal                // goes first
	forCheck                  // a call that takes no session from a wait, and soon gives up
	forRecord                 // a call that may wait for a lock if it gets a session beside that of the renewals
	forRetry                  // a call that is repeated often, and therefore does not log in beside an idle session
	forWait                   // takes no session that others need
)

func newRequest(p purpose, t timeouts) request {
	req := request{purpose: p, began: now(), until: never, connectTimeout: t.renewalConnectTimeout()}
	if p == forCheck || p == forRecord {
		req.until = req.began
	}
	return req
}

func newConnections(source *source, calls int, background *tasks) *connections {
	idle := &idleConnections{background: background, calls: calls, prefersPool: source.prefersPool, waits: make(map[*session]struct{})}
	c := &connections{idleConnections: idle, source: source, slots: make(chan struct{}, calls)}
	c.sweeper.fire = func() {
		c.closeWhile(c.hasIdledOut)
		c.rebalance()
	}
	return c
}

// retire keeps only the session that the present leases need.
func (c *connections) retire() {
	c.isRetired.Store(true)
	c.close(true)
}

// ask sends a statement that may be repeated, and returns the first value of the answer.
func (c *connections) execute(ctx context.Context, p purpose, t timeouts, statement statement) (response string, err error) {
	err = c.call(ctx, newRequest(p, t), func(s *session) (err error) {
		response, err = s.execute(ctx, t.attemptTimeout(), statement)
		return err
	})
	return response, err
}

// consult makes a short call for a waiter, and returns its answer, or "" after any error. The call goes on after the end
// of ctx, because to end it would break its session.
func (c *connections) check(ctx context.Context, t timeouts, run func(*session) (string, error)) string {
	response, _ := await(ctx, func() (response string, err error) {
		err = c.call(context.Background(), newRequest(forCheck, t), func(s *session) (err error) {
			response, err = run(s)
			return err
		})
		return response, err
	}, func(string) {})
	return response
}

// call is with, within the limit of the setting Connections. d.until does not end the wait for a slot, so a short
// wait gets its turn among many calls, as a try does.
func (c *connections) call(ctx context.Context, req request, call func(*session) error) error {
	select {
	case c.slots <- struct{}{}:
	default:
		if !c.awaitSlot(ctx, req) {
			return notSent{c.source.noConnectionError()}
		}
	}
	defer func() { <-c.slots }()
	return c.with(ctx, req, func(s *session) error {
		err := call(s)
		if err == nil && !s.isBroken {
			c.respondedAt.Store(int64(s.idleSince))
		}
		return err
	})
}

func (c *connections) awaitSlot(ctx context.Context, req request) bool {
	timer := time.NewTimer(c.timeLeft(req))
	defer timer.Stop()
	for {
		select {
		case c.slots <- struct{}{}:
			return true
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
		if c.timeLeft(req) <= 0 {
			return false
		}
		timer.Reset(c.timeLeft(req))
	}
}

func (c *connections) timeLeft(req request) time.Duration {
	return max(instant(c.respondedAt.Load()), req.began) + c.source.timeoutFor(req) - now()
}

// with lends a session to the call. The drivers do not show that an idle connection has ended, or leads to a server
// that is a standby now. So the call is repeated if it fails like that. After silence, it is repeated once.
func (c *connections) with(ctx context.Context, req request, call func(*session) error) error {
	for retries := 0; ; retries++ {
		s, err := c.get(ctx, req)
		if err != nil {
			return err
		}
		isOld := s.statements > 0 || s.isBorrowed
		err = s.prepare(ctx, statementTimeout)
		if err == nil {
			c.first.CompareAndSwap(nil, s.server)
			err = call(s)
		}
		mayRetry := isOld && s.isBroken && !hasMoved(err) && retries < c.source.maxStale()
		c.put(s)
		if isUnresponsive(err) {
			mayRetry, req.isRetry = !req.isRetry && (isOld || leavesInDoubt(err)), true
		}
		if err == nil || !mayRetry || ctx.Err() != nil {
			return err
		}
		req.began = now()
	}
}

// get returns an idle session, or a new one, or one that comes back or is borrowed.
func (c *connections) get(ctx context.Context, req request) (*session, error) {
	if recount := c.lastRecount.Load(); recount != nil {
		recount.await(ctx) // which may have the only session, for less time than a login takes
	}
	if s := c.take(req, c.prefersNew(req)); s != nil {
		return s, nil
	}
	if req.purpose != forRenewal && c.source.policy != nil {
		c.source.watcher.watch(ctx)
	}
	req.until = max(req.until, now()+cancelTimeout)
	for {
		s, err := c.open(ctx, req)
		if err == nil {
			return s, nil
		}
		mayQueue := isOutOfConnections(err) || c.source.mayFallBack() && !isPermanent(err)
		if mayQueue || sqlstate(err) != "" || req.purpose == forRenewal || req.purpose == forRecord {
			if s := c.take(req, false); s != nil {
				return s, nil
			}
		}
		if !mayQueue {
			return nil, notSent{err}
		}
		if req.purpose == forWait { // the waiter polls instead
			return nil, notSent{errNoConnection}
		}
		s, err = c.awaitConnection(ctx, req, err)
		if s != nil || err != nil {
			return s, err
		}
	}
}

// prefersNew returns whether a new session is better than an idle one that is doubted, or that the renewals need.
func (c *connections) prefersNew(req request) bool {
	mayConnect := c.source.own != nil && (!c.source.prefersPool() || req.purpose == forRenewal && req.isRetry)
	return !c.isRetired.Load() && (req.purpose == forRecord || mayConnect)
}

// awaitTurn waits one round for a session that comes back or is borrowed. After nil and no error, another round is due.
func (c *connections) awaitConnection(ctx context.Context, req request, openErr error) (*session, error) {
	position, hasAny := c.enqueue(req.purpose)
	left := min(c.timeLeft(req), req.until-now())
	mayBorrow := c.source.pool != nil && !c.mustShare(req)
	if c.source.pool == nil && !hasAny {
		left = 0
	} else if mayBorrow && len(position) == 0 && (!c.isBorrowing.Swap(true) || req.purpose == forRenewal) {
		go c.borrowForQueue() // for a renewal also beside an earlier request, which may hang on a dead connection
	}
	timer := time.NewTimer(min(left, connectRetryInterval))
	defer timer.Stop()
	select {
	case got := <-position:
		return got.value, got.err
	case <-timer.C:
	case <-ctx.Done():
	}
	c.dequeue(position)
	if req.purpose != forCheck {
		c.reclaimFromWaits()
	}
	if got, isServed := <-position; isServed || left > connectRetryInterval && ctx.Err() == nil {
		return got.value, got.err
	}
	return nil, notSent{openErr}
}
