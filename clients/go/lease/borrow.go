package lease

import "context"

// This file borrows connections from the application's pool, and moves the renewals between borrowed and own
// connections.
//
// Invariant: after a connection has failed or timed out, a connection of the Fallback is used only once it has
// responded.

// borrowForQueue borrows one connection for whichever caller is first in the queue by then. It runs in its own
// goroutine. If connecting has ever failed, it assumes that this is why, and starts the connect failure window.
func (c *connections) borrowForQueue() {
	ctx, cancel := context.WithTimeout(context.Background(), c.source.connectTimeout)
	defer cancel()
	s, err := c.checkOut(ctx)
	c.isBorrowing.Store(false)
	if err != nil {
		if !isOutOfConnections(err) {
			c.refuse(err)
		}
		return
	}
	if c.source.policy != nil && c.lastFailure.Load() != nil {
		c.source.policy.startFailureWindow()
	}
	c.adopt(s)
}

// tryBorrow waits only briefly for the pool, because its callers have an alternative.
func (c *connections) tryBorrow(ctx context.Context, p purpose) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, fallbackTimeout)
	defer cancel()
	s, err := c.checkOut(ctx)
	if err == nil {
		c.add(s, p)
	}
	return s, err
}

// checkOut borrows a connection. It treats an unresponsive one like a full pool, so that the caller keeps trying.
func (c *connections) checkOut(ctx context.Context) (*session, error) {
	s, err := c.source.borrow(ctx)
	if err != nil || !c.isPoolSuspect() {
		return s, err
	}
	if _, err := s.execute(ctx, never, query("SELECT 1")); err != nil {
		c.background.start(s.end)
		return nil, notSent{errPoolIsFull}
	}
	return s, nil
}

// isPoolSuspect reports whether the idle connections of the Fallback may all hang, as they do after some failovers.
func (c *connections) isPoolSuspect() bool {
	return c.source.policy != nil && c.wasSuspectWithin(suspectWindow)
}

// rebalance keeps the count of connections current, and moves the session for renewals to where the policy wants it.
// The sweeper calls it every second while a session is idle, so it also runs in a process that only holds a lease.
func (c *connections) rebalance() {
	p := c.source.policy
	if p == nil || c.isRetired.Load() {
		return
	}
	kept, isFull := c.oldestIdle(), c.source.pool.stats().isFull()
	switch {
	case p.needsRecount():
		c.lastRecount.Store(startCheck(recountTimeout, c.recount))
	case kept == nil:
	case kept.isBorrowed && (isFull || !c.source.prefersPool() && !c.lastFailure.Load().isWithin(connectFailureWindow)):
		// The application needs its whole pool, or the reason for borrowing has passed.
		c.switchToOwn()
	case kept.predatesTightLimit && !isFull && p.limitKind() == tightLimit && c.source.prefersPool():
		// The limit has become tight since this connection was opened.
		c.switchToBorrowed()
	}
}

// switchToOwn replaces the borrowed connection that is reserved for renewals, because the application may need its
// whole pool.
func (c *connections) switchToOwn() {
	s, err := c.connect(context.Background(), request{began: now(), until: never, connectTimeout: connectTimeout})
	if err == nil {
		s.mustDiscard = c.source.watcher.noteRole(s.server.role) // Another role could not renew the leases.
		c.put(s)
	}
}

// switchToBorrowed replaces the library's idle connections with a borrowed one, because the pools need their slots.
func (c *connections) switchToBorrowed() {
	ctx, cancel := context.WithTimeout(context.Background(), fallbackTimeout)
	defer cancel()
	s, err := c.source.borrow(ctx)
	if err != nil {
		return
	}
	if s.identify(context.Background(), statementTimeout) != nil || c.source.watcher.noteRole(s.server.role) {
		s.end()
		return
	}
	c.replaceIdle(s)
}
