package lease

import (
	"context"
	"strconv"
	"time"
)

// This file gets new sessions for connections. It decides between a login and the application's pool.

// headStart is the time that a distrusted pool or a recount gets to provide a session, before a login competes with it.
const headStart = time.Second / 5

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
		return c.openSparingly(ctx, d)
	}
	// Many waits can log in together, before any count shows that the limit has become tight. The calls need one slot more.
	if f := c.source.fallback; f != nil && d.purpose == forWait && f.hasGenerousLimit() && !c.limitHasRoom(ctx, d.seat+1) {
		return nil, errNoConnection
	}
	if d.purpose == forRenewal {
		return c.logInOrTakeTurn(ctx, d, false)
	}
	return c.logIn(ctx, d)
}

// openSparingly prefers the pool to a login.
func (c *connections) openSparingly(ctx context.Context, d demand) (*session, error) {
	pool := c.source.borrow.usage()
	switch {
	case d.purpose == forWait && d.seat > pool.waits():
		if !c.limitHasRoom(ctx, d.seat-pool.waits()) {
			return nil, errNoConnection
		}
	case pool.isFull():
	case c.isUrgent(d): // after a failed login, the pool has been asked already
		return c.logInOrTakeTurn(ctx, d, !c.wasRefusedWithin(refusalTime))
	default:
		if s, err := c.borrowSoon(ctx, d.purpose); err == nil {
			return s, nil
		}
	}
	if d.purpose == forRenewal {
		return c.logInOrTakeTurn(ctx, d, false)
	}
	return c.logIn(ctx, d)
}

// logInOrTakeTurn returns a new session, or one that comes back or is borrowed before. A login can take longer than a
// lease has left, while calls have all sessions only for a moment.
func (c *connections) logInOrTakeTurn(ctx context.Context, d demand, asksPool bool) (*session, error) {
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
	if asksPool {
		go c.borrow()
		sleep(loggingIn.Done(), now()+headStart)
	}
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
	if ctx.Err() != nil {
		return nil, errSilent
	}
	limit, mayFallBack := d.until-now(), c.source.mayFallBack()
	if mayFallBack {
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
	if mayFallBack {
		c.lateLogin.Store(&ended)
	}
	if isShortage(err) || mayFallBack {
		c.refusal.Store(&refusal{err, now()})
	}
	return nil, err
}

// isUrgent returns whether a renewal cannot count on the Fallback.
func (c *connections) isUrgent(d demand) bool { return d.purpose == forRenewal && c.distrustsPool() }

// obstacle returns why no login is tried now, or nil.
func (c *connections) obstacle(d demand) error {
	if c.isUrgent(d) { // after a failover, a pool can be full of connections that the new server does not count
		return nil
	}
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

func (c *connections) wasRefusedWithin(period time.Duration) bool {
	last := c.refusal.Load()
	return last != nil && now()-last.at < period
}
