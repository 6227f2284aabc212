package lease

import (
	"context"
	"fmt"
	"sync/atomic"
)

// This file decides whether a new session is an own connection or is borrowed from the application's pool. It follows
// the table "Choosing a connection" in doc/internals/libraries.md.

// open returns a new session, unless that would mean waiting for a full pool. After errNoConnection, the caller queues.
func (c *connections) open(ctx context.Context, req request) (*session, error) {
	p := c.source.policy
	switch {
	case c.mustShare(req):
		return nil, errNoConnection
	case c.source.own == nil: // The library can only borrow. Most calls do that from the queue.
		if req.purpose == forWait || req.purpose == forRecord && !c.source.pool.stats().isFull() {
			return c.tryBorrow(ctx, req.purpose)
		}
		return nil, errPoolIsFull
	case p == nil: // The library has no pool.
	case p.prefersPool():
		return c.openPreferringPool(ctx, req)
	// Many waiters could connect at once before a count shows that the limit has become tight. Calls need one more slot.
	case req.purpose == forWait && p.limitKind() == generousLimit && !c.limitHasSpare(ctx, req.waitNumber+1):
		return nil, errNoConnection
	}
	return c.openOwn(ctx, req)
}

// openPreferringPool borrows, unless all connections of the pool are in use, or it provides none in time.
func (c *connections) openPreferringPool(ctx context.Context, req request) (*session, error) {
	pool := c.source.pool.stats()
	switch {
	case req.purpose == forWait && req.waitNumber > pool.waits(): // The waiters have used up their share of the pool.
		if !c.limitHasSpare(ctx, req.waitNumber-pool.waits()) {
			return nil, errNoConnection
		}
	case pool.isFull():
	case c.isUrgent(req): // If connecting has just failed, a checkout is already under way.
		return c.connectOrQueue(ctx, req, !c.hasConnectFailedWithin(refusalWindow))
	default:
		if s, err := c.tryBorrow(ctx, req.purpose); err == nil {
			return s, nil
		}
	}
	return c.openOwn(ctx, req)
}

// openOwn connects. If that fails or is slow, the caller queues, and borrows from there.
func (c *connections) openOwn(ctx context.Context, req request) (*session, error) {
	if req.purpose == forRenewal {
		return c.connectOrQueue(ctx, req, false)
	}
	return c.connect(ctx, req)
}

// A policy tells when the library prefers the pool of Fallback to its own connections. It exists only if the library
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

// prefersPool reports whether connecting has recently failed or been slow, or the limit is tight. A pool with only one
// connection is left to the application.
func (p *policy) prefersPool() bool {
	hasReason := p.isInFailureWindow() || p.limitKind() == tightLimit
	return hasReason && p.source.mayFallBack() && p.source.pool.stats().size > 1
}

// startFailureWindow makes the library prefer the pool for the connect failure window.
func (p *policy) startFailureWindow() { p.borrowUntil.Store(int64(now() + connectFailureWindow)) }

func (p *policy) isInFailureWindow() bool { return now() < instant(p.borrowUntil.Load()) }

// recoverFromHook turns a panic of the pool's checkout hook into an error, and stops all borrowing. The application
// cannot recover from that panic, because it happens in a goroutine of the library.
func (p *policy) recoverFromHook(err *error) {
	if cause := recover(); cause != nil {
		p.source.pool.hasPanicked.Store(true)
		p.leases.log.warn(fmt.Sprintf("leases no longer borrow from the pool, because its checkout hook panicked: %v", cause))
		*err = errNoConnection
	}
}
