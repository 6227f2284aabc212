package lease

import (
	"context"
	"fmt"
	"sync/atomic"
)

// This file decides whether a new session is an own connection or is borrowed from the application's pool. It
// implements "Choosing a connection" in doc/internals/libraries.md, and connections.openOrQueue carries out the choice.
//
// With only a pool, the library always borrows, and without a pool it never does. With a Fallback, a call that finds no
// suitable idle session borrows in three cases:
//
//  1. The library prefers the pool, because the limit is tight or connecting has recently failed or been slow, and the
//     pool is not full. choose returns borrowFirst.
//  2. reasonNotToConnect rules out connecting, because the pool alone fills the limit or connecting has just failed.
//  3. The call connects, and that fails or exceeds the fallback timeout.
//
// In the last two cases, connections.awaitSession borrows, and waits even for a full pool.

// A choice tells how a request gets a session when no idle one suits it.
type choice int

const (
	connectFirst     choice = iota // Connect. If that is ruled out, fails or is slow, borrow from any Fallback.
	borrowFirst                    // Borrow. If that fails or is slow, connect.
	borrowAndConnect               // Give the pool a head start, then connect too, and take the session that comes first.
	borrowBriefly                  // Borrow for this request alone, and wait no longer than the fallback timeout.
	queueForPool                   // Queue for a session that is borrowed, or that another call returns.
	shareExisting                  // Open nothing, and use a session that the library already has. A waiter polls if none is spare.
)

// choose returns the choice of the first case that matches. reasonNotToConnect can still rule out connecting.
func (c *connections) choose(ctx context.Context, req request) choice {
	canOnlyBorrow := c.source.own == nil
	switch {
	case c.mustShare(req):
		return shareExisting

	// The application passed only a pool. Waiters and records can block, so they want a session to themselves.
	case canOnlyBorrow && (req.purpose == forWait || req.purpose == forRecord && !c.source.pool.stats().isFull()):
		return borrowBriefly
	case canOnlyBorrow:
		return queueForPool

	// The application passed only settings or a connector.
	case c.source.pool == nil:
		return connectFirst
	}

	// The application also passed a Fallback.
	prefersPool, pool := c.source.prefersPool(), c.source.pool.stats()
	switch {
	case req.purpose == forWait && prefersPool && req.waitNumber > pool.waits():
		// The waiters have used up their share of the pool.
		return c.chooseForWaiter(ctx, req.waitNumber-pool.waits())
	case req.purpose == forWait && !prefersPool && c.source.policy.limitKind() == generousLimit:
		// Many waiters could connect at once before a count shows that the limit is tight. Calls need one more slot.
		return c.chooseForWaiter(ctx, req.waitNumber+1)
	case !prefersPool, pool.isFull():
		return connectFirst
	case !c.isUrgent(req):
		return borrowFirst
	case c.lastFailure.Load().isWithin(refusalWindow): // The renewal has queued after that failure, so a checkout is under way.
		return connectFirst
	}
	return borrowAndConnect
}

// chooseForWaiter lets a waiter connect only if the CONNECTION LIMIT has that many spare slots.
func (c *connections) chooseForWaiter(ctx context.Context, needed int) choice {
	if c.limitHasSpare(ctx, needed) {
		return connectFirst
	}
	return shareExisting
}

// prefersPool reports whether connecting has recently failed or been slow, or the limit is tight. A pool with only one
// connection is left to the application.
func (s *source) prefersPool() bool {
	return s.mayFallBack() && (s.policy.isInFailureWindow() || s.policy.limitKind() == tightLimit) && s.pool.stats().size > 1
}

// mayFallBack reports whether the library borrows when connecting fails or is slow.
func (s *source) mayFallBack() bool { return s.policy != nil && !s.pool.hasPanicked.Load() }

// mustShare reports whether a new session would have the wrong role, while the leases still have one that responds.
func (c *connections) mustShare(req request) bool {
	return c.isRetired.Load() && !req.isRetry && c.hasSessions()
}

// isUrgent reports whether the request is for a renewal that cannot rely on the Fallback.
func (c *connections) isUrgent(req request) bool {
	return req.purpose == forRenewal && c.isPoolSuspect()
}

// reasonNotToConnect returns nil if the request may connect now. Otherwise the request continues as if connecting had
// failed with that error, which normally means that it queues, and borrows even from a full pool.
func (c *connections) reasonNotToConnect(req request) error {
	last, pending := c.lastFailure.Load(), c.pendingConnect.Load()
	switch {
	case c.isUrgent(req): // After a failover, a pool can be full of connections that the new server does not count.
		return nil
	case c.source.policy != nil && c.source.policy.poolFillsLimit():
		return errPoolHasLimit
	case last.isWithin(connectRetryInterval):
		return last.err
	case last == nil, req.purpose == forRenewal:
		return nil
	case pending != nil && !isClosed(*pending), last.isWithin(refusalWindow) && c.source.prefersPool():
		return last.err
	}
	return nil
}

// prefersNew reports whether a new session is better than an idle one that is suspect or reserved for renewals.
func (c *connections) prefersNew(req request) bool {
	mayConnect := c.source.own != nil && (!c.source.prefersPool() || req.purpose == forRenewal && req.isRetry)
	return !c.isRetired.Load() && (req.purpose == forRecord || mayConnect)
}

// A policy has the facts that decide between the pool of Fallback and own connections. It exists only if the library
// has both. Any goroutine may call its methods, and only its atomic fields change.
//
// A checkout hook may need a value from a request's context, and panic or discard connections without it. A pool with
// such a hook is therefore used only if no connection slot is left, or if connecting fails or is slow.
type policy struct {
	leases      *Leases
	source      *source
	checkedAt   atomic.Int64               // This is the instant at which the library last read the limit, or tried to.
	lastCount   atomic.Pointer[limitCount] // It is never nil.
	borrowUntil atomic.Int64               // The connect failure window ends at this instant.
}

// startFailureWindow makes the library prefer the pool for the connect failure window.
func (p *policy) startFailureWindow() { p.borrowUntil.Store(int64(now() + connectFailureWindow)) }

func (p *policy) isInFailureWindow() bool { return now() < instant(p.borrowUntil.Load()) }

// recoverFromHook turns a panic of the pool's checkout hook into an error, and stops all borrowing. The application
// cannot recover from that panic, because it happens in a goroutine of the library.
func (p *policy) recoverFromHook(err *error) {
	if cause := recover(); cause != nil {
		p.source.pool.hasPanicked.Store(true)
		p.leases.log.warn(fmt.Sprintf("the library now uses only its own connections, because the pool's checkout hook panicked: %v", cause))
		*err = errNoConnection
	}
}
