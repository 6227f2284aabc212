package lease

import (
	"context"
	"sync/atomic"
	"time"
)

const roundLimit = time.Second / 2 // then a call without a session takes that of a wait, and may log in again

// connections lends sessions to calls, waits and the renewer. It opens its own if it can, and else borrows.
// Invariant: a caller without a session fails after 10 seconds in which the server has answered no other call.
type connections struct {
	*stock
	source      *source
	slots       chan struct{} // one for each call that has a session, in the order of arrival
	answeredAt  atomic.Int64  // the instant of the last answer to a call
	refusal     atomic.Pointer[refusal]
	isBorrowing atomic.Bool
}

// A refusal tells that the server had no room for a connection.
type refusal struct {
	err error
	at  instant
}

// A demand tells what a session is for, and how long to try for one.
type demand struct {
	purpose      purpose
	began, until instant       // it has at least 2 seconds
	login        time.Duration // for each host
	isRepeat     bool          // of a statement that got no answer
}

type purpose int

const (
	forCall    purpose = iota // a statement that does not wait
	forRenewal                // goes first
	forCheck                  // a call that takes no session from a wait, and soon gives up
	forWait                   // takes no session that others need
)

func newDemand(p purpose, t times) demand {
	d := demand{purpose: p, began: now(), until: never, login: t.connect()}
	if p == forCheck {
		d.until = d.began
	}
	return d
}

func newConnections(source *source, calls int, background *tasks) *connections {
	return &connections{stock: newStock(calls, background), source: source, slots: make(chan struct{}, calls)}
}

// ask sends a statement that may be repeated, and returns the first value of the answer.
func (c *connections) ask(ctx context.Context, p purpose, t times, statement statement) (answer string, err error) {
	err = c.call(ctx, newDemand(p, t), func(s *session) (err error) {
		answer, err = s.ask(ctx, t.answer(), statement)
		return err
	})
	return answer, err
}

// call is with, within the limit of the setting Connections. d.until does not end the wait for a slot, so a short
// wait gets its turn among many calls, as a try does.
func (c *connections) call(ctx context.Context, d demand, call func(*session) error) error {
	select {
	case c.slots <- struct{}{}:
	default:
		if !c.awaitSlot(ctx, d) {
			return notAsked{c.source.shortage()}
		}
	}
	defer func() { <-c.slots }()
	return c.with(ctx, d, func(s *session) error {
		err := call(s)
		if err == nil && !s.isBroken {
			c.answeredAt.Store(int64(s.idleSince))
		}
		return err
	})
}

func (c *connections) awaitSlot(ctx context.Context, d demand) bool {
	timer := time.NewTimer(c.patienceFor(d))
	defer timer.Stop()
	for {
		select {
		case c.slots <- struct{}{}:
			return true
		case <-ctx.Done():
			return false
		case <-timer.C:
		}
		if c.patienceFor(d) <= 0 {
			return false
		}
		timer.Reset(c.patienceFor(d))
	}
}

func (c *connections) patienceFor(d demand) time.Duration {
	return clamp(instant(c.answeredAt.Load()), d.began, never) + tryLimit - now()
}

// with lends a session to the call. The drivers do not show that an idle connection has ended, or leads to a server
// that is a standby now. So the call is repeated if it fails like that. After silence, it is repeated once.
func (c *connections) with(ctx context.Context, d demand, call func(*session) error) error {
	for repeats := 0; ; repeats++ {
		s, err := c.get(ctx, d)
		if err != nil {
			return err
		}
		isOld := s.statements > 0 || s.isBorrowed
		if err = s.prepare(ctx, tryLimit); err == nil {
			err = call(s)
		}
		mayRepeat := isOld && s.isBroken && !hasMoved(err) && repeats < c.source.mayBeStale()
		c.put(s)
		if isSilence(err) {
			mayRepeat, d.isRepeat = !d.isRepeat && (isOld || isUnanswered(err)), true
		}
		if err == nil || !mayRepeat || ctx.Err() != nil {
			return err
		}
		d.began = now()
	}
}

// get returns an idle session, or a new one, or one that comes back or is borrowed.
func (c *connections) get(ctx context.Context, d demand) (*session, error) {
	if s := c.take(d, c.source.connect != nil); s != nil {
		return s, nil
	}
	d.until = clamp(d.until, now()+farewell, never)
	for {
		s, err := c.logIn(ctx, d)
		if err == nil {
			return s, nil
		}
		if isShortage(err) || sqlstate(err) != "" || d.purpose == forRenewal {
			if s = c.take(d, false); s != nil {
				return s, nil
			}
		}
		switch {
		case d.purpose == forWait && c.source.connect == nil: // a Fallback has no limit for waits, so it serves none
			return c.borrowForWait(ctx)
		case d.purpose == forWait || !isShortage(err):
			return nil, notAsked{err}
		}
		if s, err = c.awaitTurn(ctx, d, err); s != nil || err != nil {
			return s, err
		}
	}
}

func (c *connections) logIn(ctx context.Context, d demand) (*session, error) {
	if c.source.connect == nil {
		return nil, errPoolIsFull
	}
	if last := c.refusal.Load(); last != nil && now()-last.at < roundLimit {
		return nil, last.err
	}
	limit := d.until - now()
	if !c.source.limitsLogin {
		limit = clamp(c.patienceFor(d), 0, limit)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s, err := await(ctx, func() (*session, error) { return c.source.logIn(d.login) }, c.adopt)
	if err == nil {
		c.add(s, d.purpose)
	} else if isShortage(err) {
		c.refusal.Store(&refusal{err, now()})
	}
	return s, err
}

// awaitTurn waits one round for a session that comes back or is borrowed. After nil and no error, another round is due.
func (c *connections) awaitTurn(ctx context.Context, d demand, shortage error) (*session, error) {
	turn, hasAny := c.queue(d.purpose)
	left := clamp(c.patienceFor(d), 0, d.until-now())
	if c.source.borrow == nil && !hasAny {
		left = 0
	} else if c.source.borrow != nil && len(turn) == 0 && (!c.isBorrowing.Swap(true) || d.purpose == forRenewal) {
		go c.borrow() // for a renewal also beside an earlier request, which may hang on a dead connection
	}
	timer := time.NewTimer(clamp(left, 0, roundLimit))
	defer timer.Stop()
	select {
	case got := <-turn:
		return got.value, got.err
	case <-timer.C:
	case <-ctx.Done():
	}
	c.withdraw(turn, d.purpose)
	close(turn)
	if got, isServed := <-turn; isServed || left > roundLimit && ctx.Err() == nil {
		return got.value, got.err
	}
	return nil, notAsked{shortage}
}

// borrow asks the pool for one connection, for the caller whose turn is the first by then.
func (c *connections) borrow() {
	ctx, cancel := context.WithTimeout(context.Background(), tryLimit)
	defer cancel()
	s, err := c.source.lend(ctx)
	if c.isBorrowing.Store(false); err == nil {
		c.adopt(s)
	} else if !isShortage(err) {
		c.refuse(err)
	}
}

// borrowForWait soon gives up, because the waiter can poll instead.
func (c *connections) borrowForWait(ctx context.Context) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*roundLimit)
	defer cancel()
	s, err := c.source.lend(ctx)
	if err == nil {
		c.add(s, forWait)
	}
	return s, err
}
