package lease

import (
	"context"
	"sync/atomic"
	"time"
)

const roundLimit = time.Second / 2 // then a call without a session takes that of a wait, and may log in again

// connections lends sessions to calls, waits and the renewer. It opens its own if it can, and else borrows.
// Invariant: a caller without a session fails after the source's patience, counted from the last answer to any call.
type connections struct {
	*stock
	source      *source
	slots       chan struct{} // one for each call that has a session, in the order of arrival
	answeredAt  atomic.Int64  // the instant of the last answer to a call
	isRetired   atomic.Bool   // new connections have another role
	isBorrowing atomic.Bool
	first       atomic.Pointer[server] // of the first session, with whose role a follower compares
	refusal     atomic.Pointer[refusal]
	lateLogin   atomic.Pointer[chan struct{}] // closed at the end of the last login that a Fallback had to replace
	lastRecount atomic.Pointer[look]
}

// A demand tells what a session is for, and how long to try for one.
type demand struct {
	purpose      purpose
	began, until instant       // it has at least 2 seconds
	login        time.Duration // for each host
	isRepeat     bool          // of a statement that got no answer
	mayBeOnlyTry bool          // the first request of an acquisition, or one after the end of its wait
	seat         int           // of a wait: the number of waits on the server, with this one
}

type purpose int

const (
	forCall    purpose = iota // a statement that does not wait
	forRenewal                // goes first
	forCheck                  // a call that takes no session from a wait, and soon gives up
	forRecord                 // a call that may wait for a lock if it gets a session beside that of the renewals
	forRepeat                 // a call that is repeated often, and therefore does not log in beside an idle session
	forWait                   // takes no session that others need
)

func newDemand(p purpose, t times) demand {
	d := demand{purpose: p, began: now(), until: never, login: t.connect()}
	if p == forCheck || p == forRecord {
		d.until = d.began
	}
	return d
}

func newConnections(source *source, calls int, background *tasks) *connections {
	c := &connections{stock: newStock(calls, background), source: source, slots: make(chan struct{}, calls)}
	c.isScarce = source.isScarce
	c.sweeper.ring = func() {
		c.closeWhile(c.hasRested)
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
func (c *connections) ask(ctx context.Context, p purpose, t times, statement statement) (answer string, err error) {
	err = c.call(ctx, newDemand(p, t), func(s *session) (err error) {
		answer, err = s.ask(ctx, t.answer(), statement)
		return err
	})
	return answer, err
}

// consult makes a short call for a waiter, and returns its answer, or "" after any error. The call goes on after the end
// of ctx, because to end it would break its session.
func (c *connections) consult(ctx context.Context, t times, ask func(*session) (string, error)) string {
	answer, _ := await(ctx, func() (answer string, err error) {
		err = c.call(context.Background(), newDemand(forCheck, t), func(s *session) (err error) {
			answer, err = ask(s)
			return err
		})
		return answer, err
	}, func(string) {})
	return answer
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
	return max(instant(c.answeredAt.Load()), d.began) + c.source.patience(d) - now()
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
		err = s.prepare(ctx, tryLimit)
		if err == nil {
			c.first.CompareAndSwap(nil, s.server)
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
	if recount := c.lastRecount.Load(); recount != nil {
		recount.await(ctx) // which may have the only session, for less time than a login takes
	}
	if s := c.take(d, c.prefersNew(d)); s != nil {
		return s, nil
	}
	if d.purpose != forRenewal {
		c.source.follow(ctx)
	}
	d.until = max(d.until, now()+farewell)
	for {
		s, err := c.open(ctx, d)
		if err == nil {
			return s, nil
		}
		mayGetTurn := isShortage(err) || c.source.mayFallBack() && !isFinal(err)
		if mayGetTurn || sqlstate(err) != "" || d.purpose == forRenewal || d.purpose == forRecord {
			if s := c.take(d, false); s != nil {
				return s, nil
			}
		}
		if !mayGetTurn {
			return nil, notAsked{err}
		}
		if d.purpose == forWait { // the waiter polls instead
			return nil, notAsked{errNoConnection}
		}
		s, err = c.awaitTurn(ctx, d, err)
		if s != nil || err != nil {
			return s, err
		}
	}
}

// prefersNew returns whether a new session is better than an idle one that is doubted, or that the renewals need.
func (c *connections) prefersNew(d demand) bool {
	mayLogIn := c.source.connect != nil && (!c.source.isScarce() || d.purpose == forRenewal && d.isRepeat)
	return !c.isRetired.Load() && (d.purpose == forRecord || mayLogIn)
}

// awaitTurn waits one round for a session that comes back or is borrowed. After nil and no error, another round is due.
func (c *connections) awaitTurn(ctx context.Context, d demand, shortage error) (*session, error) {
	turn, hasAny := c.queue(d.purpose)
	left := min(c.patienceFor(d), d.until-now())
	mayBorrow := c.source.borrow != nil && !c.mustShare(d)
	if c.source.borrow == nil && !hasAny {
		left = 0
	} else if mayBorrow && len(turn) == 0 && (!c.isBorrowing.Swap(true) || d.purpose == forRenewal) {
		go c.borrow() // for a renewal also beside an earlier request, which may hang on a dead connection
	}
	timer := time.NewTimer(min(left, roundLimit))
	defer timer.Stop()
	select {
	case got := <-turn:
		return got.value, got.err
	case <-timer.C:
	case <-ctx.Done():
	}
	c.endTurn(turn)
	if d.purpose != forCheck {
		c.reclaimFromWaits()
	}
	if got, isServed := <-turn; isServed || left > roundLimit && ctx.Err() == nil {
		return got.value, got.err
	}
	return nil, notAsked{shortage}
}
