package lease

import (
	"context"
	"sync/atomic"
	"time"
)

// connections provides sessions to calls, waiters and the renewer, each of which calls it from its own goroutine. It
// has no lock apart from that of idleConnections. policy.go decides where a new session comes from.
//
// Invariant: a caller that gets no session fails after the source's timeout, which restarts whenever any call gets a
// response.
type connections struct {
	*idleConnections
	source         *source
	slots          chan struct{}                  // Each call that has a session occupies a slot. Slots are granted in order of arrival.
	respondedAt    atomic.Int64                   // This is the instant of the latest response to a call.
	isRetired      atomic.Bool                    // New connections would have another role.
	isBorrowing    atomic.Bool                    // borrowForQueue is waiting for the pool.
	first          atomic.Pointer[server]         // The roleWatcher compares the pool's role with that of this first session.
	lastFailure    atomic.Pointer[connectFailure] // A later success does not clear it.
	pendingConnect atomic.Pointer[chan struct{}]  // It is closed when the latest slow connection attempt finishes.
	lastRecount    atomic.Pointer[backgroundCheck]
}

// A request says what a session is needed for, and how long to try to get one.
type request struct {
	purpose          purpose
	began, until     instant       // A request gets at least minQueueTimeout, even if until is earlier.
	connectTimeout   time.Duration // This applies to each host.
	isRetry          bool          // The previous statement got no response.
	mayBeOnlyAttempt bool          // It is the first request of an acquisition, or comes after the end of its wait.
	waitNumber       int           // For a waiter, this is the number of waiters on the server, including itself.
}

type purpose int

const (
	forCall    purpose = iota // The statement does not block.
	forRenewal                // A renewal goes ahead of all other requests.
	forCheck                  // A check gives up soon, and never takes the session of a waiter.
	forRecord                 // A record may wait for a lock if the renewer has another session.
	forRetry                  // A frequent retry never connects while a session is idle.
	forWait                   // A waiter never takes a session that others need.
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

// retire closes all sessions except the one that the existing leases need.
func (c *connections) retire() {
	c.isRetired.Store(true)
	c.isClosed.Store(true)
	c.closeUnneeded()
}

// execute sends a statement that is safe to retry, and returns the first value of the response.
func (c *connections) execute(ctx context.Context, p purpose, t timeouts, statement statement) (response string, err error) {
	err = c.call(ctx, newRequest(p, t), func(s *session) (err error) {
		response, err = s.execute(ctx, t.attemptTimeout(), statement)
		return err
	})
	return response, err
}

// check runs a short query for a waiter, and returns its response, or "" after any error. The query continues after ctx
// ends, because cancelling it would break its session.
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

// call is like with, but respects the setting Connections. req.until does not limit the wait for a slot, so that a
// caller with a short wait is served among many calls, just as a single attempt is.
func (c *connections) call(ctx context.Context, req request, call func(*session) error) error {
	if !c.trySlot() && !c.awaitSlot(ctx, req) {
		return notSent{c.source.noConnectionError()}
	}
	defer c.freeSlot()
	return c.with(ctx, req, func(s *session) error {
		err := call(s)
		if err == nil {
			c.noteProgress(s)
		}
		return err
	})
}

// callOn runs call on a session of overlap.checkOut, and then returns the session and its slot.
func (c *connections) callOn(spare *session, call func(*session)) {
	call(spare)
	c.noteProgress(spare)
	c.put(spare)
	c.freeSlot()
}

func (c *connections) noteProgress(s *session) {
	if !s.isBroken {
		c.respondedAt.Store(int64(s.idleSince))
	}
}

func (c *connections) trySlot() bool {
	select {
	case c.slots <- struct{}{}:
		return true
	default:
		return false
	}
}

func (c *connections) freeSlot() { <-c.slots }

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

// with runs call on a session. The drivers do not show that an idle connection is dead, or that its server has become a
// standby, so a call that fails for such a reason is retried. After a timeout, it is retried once.
func (c *connections) with(ctx context.Context, req request, call func(*session) error) error {
	for retries := 0; ; retries++ {
		s, err := c.get(ctx, req)
		if err != nil {
			return err
		}
		isOld := s.statements > 0 || s.isBorrowed
		err = s.prepare(ctx, statementTimeout)
		if err == nil {
			if c.first.CompareAndSwap(nil, s.server) && c.source.own != nil {
				closeUnusedSessionsOf(s.server.database)
			}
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

// get returns an idle session if a suitable one exists, and otherwise opens a new one. If that is not possible, it
// queues for a session that is returned or borrowed.
func (c *connections) get(ctx context.Context, req request) (*session, error) {
	c.lastRecount.Load().await(ctx) // A recount may have the only session, and is quicker than connecting.
	if s := c.take(req, c.prefersNew(req)); s != nil {
		return s, nil
	}
	if req.purpose != forRenewal && c.source.policy != nil {
		c.source.watcher.watch(ctx)
	}
	req.until = max(req.until, now()+minQueueTimeout)
	for {
		if s, err := c.openOrQueue(ctx, req); s != nil || err != nil {
			return s, err
		}
	}
}

// openOrQueue carries out the policy's choice. If it returns neither a session nor an error, the request has queued in
// vain but has time left, and the policy chooses again.
func (c *connections) openOrQueue(ctx context.Context, req request) (s *session, err error) {
	switch chosen := c.choose(ctx, req); chosen {
	case shareExisting:
		return c.awaitSession(ctx, req, errNoConnection)
	case queueForPool:
		return c.awaitSession(ctx, req, errPoolIsFull)
	case borrowBriefly:
		s, err = c.tryBorrow(ctx, req.purpose)
	case borrowFirst:
		if s, err = c.tryBorrow(ctx, req.purpose); err != nil {
			s, err = c.openOwn(ctx, req, chosen)
		}
	case connectFirst, borrowAndConnect:
		s, err = c.openOwn(ctx, req, chosen)
	}
	switch {
	case err == nil:
		return s, nil
	case isOutOfConnections(err), c.source.mayFallBack() && !isPermanent(err):
		return c.awaitSession(ctx, req, err)
	case sqlstate(err) != "", req.purpose == forRenewal, req.purpose == forRecord:
		// An idle session is worth trying if the server has responded, or if a lease or a run is at stake.
		if s := c.takeAny(req); s != nil {
			return s, nil
		}
	}
	return nil, notSent{err}
}

// awaitSession takes any idle session, or queues for one for up to connectRetryInterval, and borrows meanwhile if there
// is a pool. Without a session, it returns timeoutErr if the request has no time left, and otherwise no error.
func (c *connections) awaitSession(ctx context.Context, req request, timeoutErr error) (*session, error) {
	if s := c.takeAny(req); s != nil {
		return s, nil
	}
	if req.purpose == forWait { // A waiter polls instead of queueing.
		return nil, notSent{errNoConnection}
	}
	position, hasAny := c.enqueue(req.purpose)
	left := min(c.timeLeft(req), req.until-now())
	mayBorrow := c.source.pool != nil && !c.mustShare(req)
	if c.source.pool == nil && !hasAny { // No session can arrive.
		left = 0
	} else if mayBorrow && len(position) == 0 && (!c.isBorrowing.Swap(true) || req.purpose == forRenewal) {
		go c.borrowForQueue() // A renewal does not rely on an earlier checkout, which may hang on a dead connection.
	}
	if got, isServed := receive(ctx, position, min(left, connectRetryInterval)); isServed {
		return got.value, got.err
	}
	c.dequeue(position)
	if req.purpose != forCheck {
		c.reclaimFromWaits()
	}
	if got, isServed := <-position; isServed || left > connectRetryInterval && ctx.Err() == nil {
		return got.value, got.err
	}
	return nil, notSent{timeoutErr}
}
