package lease

import (
	"context"
	"strconv"
)

// This file gets new sessions for connections: by a login, or from the application's pool.

// A refusal tells that the server had no room for a connection. Beside a Fallback, it tells of any login that failed.
type refusal struct {
	err error
	at  instant
}

// open returns a new session if there is one without a wait for a full pool.
func (c *connections) open(ctx context.Context, d demand) (*session, error) {
	if c.mustShare(d) {
		return nil, errNoConnection
	}
	if c.source.connect == nil {
		if d.purpose == forWait || d.purpose == forRecord && !c.source.borrow.usage().isFull() {
			return c.borrowSoon(ctx, d.purpose)
		}
		return nil, errPoolIsFull
	}
	if c.source.isScarce() {
		pool := c.source.borrow.usage()
		if d.purpose == forWait && d.seat > pool.waits() {
			if c.limitHasRoom(ctx, d.seat-pool.waits()) {
				return c.logIn(ctx, d)
			}
			return nil, errNoConnection
		}
		if !pool.isFull() {
			if s, err := c.borrowSoon(ctx, d.purpose); err == nil {
				return s, nil
			}
		}
	}
	if d.purpose == forRenewal {
		return c.logInOrTakeTurn(ctx, d)
	}
	return c.logIn(ctx, d)
}

// logInOrTakeTurn returns a new session, or one that comes back before. A login can take longer than a lease has left,
// while calls have all sessions only for a moment.
func (c *connections) logInOrTakeTurn(ctx context.Context, d demand) (*session, error) {
	loggingIn, cancel := context.WithCancel(ctx)
	defer cancel()
	turn, returned := c.queueForRenewal(), make(chan *session)
	go func() {
		got := <-turn
		if got.value != nil {
			cancel()
		}
		returned <- got.value
	}()
	made, err := c.logIn(loggingIn, d)
	c.endTurn(turn)
	s := <-returned
	if s == nil {
		return made, err
	}
	if err == nil {
		c.put(made)
	}
	return s, nil
}

// limitHasRoom returns whether so many waits can have logins of their own, and the pool can still open all its
// connections. Other processes can share the CONNECTION LIMIT, so the server tells how much of it is free.
func (c *connections) limitHasRoom(ctx context.Context, waits int) bool {
	share, room := c.source.fallback.divideLimit()
	if waits > room {
		return false
	}
	free, err := strconv.Atoi(c.consult(ctx, usualTimes, func(s *session) (string, error) {
		return s.ask(context.Background(), tryLimit, query(findFreeLogins))
	}))
	return err == nil && free > 0 && free > share-c.source.borrow.usage().open
}

// mustShare returns whether a new session would have another role than the leases, which still have one that answers.
func (c *connections) mustShare(d demand) bool {
	return c.isRetired.Load() && !d.isRepeat && c.hasSessions()
}

func (c *connections) logIn(ctx context.Context, d demand) (*session, error) {
	if err := c.obstacle(d); err != nil {
		return nil, err
	}
	limit := d.until - now()
	if c.source.fallback != nil {
		limit = min(limit, switchLimit)
	} else if !c.source.limitsLogin {
		limit = min(limit, c.patienceFor(d))
	}
	waiting, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	ended := make(chan struct{})
	s, err := await(waiting, func() (*session, error) {
		defer close(ended)
		return c.source.logIn(d.login)
	}, c.adopt)
	if err == nil {
		c.add(s, d.purpose)
		return s, nil
	}
	if ctx.Err() != nil {
		return nil, err
	}
	if isTimeout(err) {
		err = slowLogin{err}
	}
	if c.source.fallback != nil {
		c.lateLogin.Store(&ended)
	}
	if isShortage(err) || c.source.fallback != nil {
		c.refusal.Store(&refusal{err, now()})
	}
	return nil, err
}

// obstacle returns why no login is tried now, or nil.
func (c *connections) obstacle(d demand) error {
	if c.source.fallback != nil && c.source.fallback.leavesNoRoom() {
		return errPoolHasLimit
	}
	last, pause := c.refusal.Load(), roundLimit
	if last == nil {
		return nil
	}
	if d.purpose != forRenewal {
		if late := c.lateLogin.Load(); late != nil && !isClosed(*late) {
			return last.err
		}
		if c.source.isScarce() {
			pause = refusalTime
		}
	}
	if now()-last.at < pause {
		return last.err
	}
	return nil
}

// borrow asks the pool for one connection, for the caller whose turn is the first by then.
func (c *connections) borrow() {
	ctx, cancel := context.WithTimeout(context.Background(), c.source.loginTime)
	defer cancel()
	s, err := c.source.lend(ctx)
	c.isBorrowing.Store(false)
	if err != nil {
		if !isShortage(err) {
			c.refuse(err)
		}
		return
	}
	if c.source.fallback != nil && c.refusal.Load() != nil {
		c.source.fallback.noteRescue()
	}
	c.adopt(s)
}

// borrowSoon is for callers that have another way.
func (c *connections) borrowSoon(ctx context.Context, p purpose) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, switchLimit)
	defer cancel()
	s, err := c.source.lend(ctx)
	if err == nil {
		c.add(s, p)
	}
	return s, err
}

// endLoan replaces the connection that a lease keeps from a full pool, because the work may need the whole pool.
func (c *connections) endLoan() {
	if c.source.fallback == nil || c.isRetired.Load() || !c.keepsLoan() || !c.source.borrow.usage().isFull() {
		return
	}
	s, err := c.logIn(context.Background(), demand{began: now(), until: never, login: tryLimit})
	if err == nil {
		s.isSpent = c.source.fallback.noteRole(s.server.Role) // another role could not renew the leases
		c.put(s)
	}
}
