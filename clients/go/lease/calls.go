package lease

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// calls limits the connections for statements that do not wait, such as tries and releases.
// The goroutine of the caller sends the statement. Callers get their turn in the order of arrival.
type calls struct {
	sessions *sessions
	slots    chan struct{}
	answers  atomic.Int64 // counts the calls that have succeeded
}

// with lends a session to the call, as sessions.with does. until is the end of the caller's wait, or never.
// It limits only the login, so a short wait gets its turn among many calls, as a try does.
func (c *calls) with(ctx context.Context, until instant, t times, call func(*session) error) error {
	select {
	case c.slots <- struct{}{}:
	default:
		if !c.awaitSlot(ctx, t.answer()) {
			return notAsked{errNoConnection}
		}
	}
	defer func() { <-c.slots }()
	if until != never && until > now() {
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, clamp(until-now(), 2*time.Second, never))
		defer cancel()
	}
	err := c.sessions.with(ctx, t, call)
	if err == nil {
		c.answers.Add(1)
	}
	return err
}

// awaitSlot waits as long as the server answers the calls before this one.
func (c *calls) awaitSlot(ctx context.Context, patience time.Duration) bool {
	ticker := time.NewTicker(patience)
	defer ticker.Stop()
	for {
		before := c.answers.Load()
		select {
		case c.slots <- struct{}{}:
			return true
		case <-ctx.Done():
			return false
		case <-ticker.C:
			if c.answers.Load() == before {
				return false
			}
		}
	}
}

// ask sends a statement that may be repeated, and returns the first value of the answer.
func (c *calls) ask(ctx context.Context, t times, statement statement) (answer string, err error) {
	err = c.with(ctx, never, t, func(s *session) (err error) {
		answer, err = s.ask(ctx, t.answer(), statement)
		return err
	})
	return answer, err
}

// persist repeats a call during an outage, within the limit. It leaves a lock timeout, a refused fence and the lack of
// a free connection to the caller.
func (l *Lease) persist(action string, limit time.Duration, call func(context.Context, *session) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	var outage outage
	for {
		err := l.leases.calls.with(ctx, never, l.options.times, func(s *session) error { return call(ctx, s) })
		if err == nil || hasState(err, "55P03", "LEASE") || errors.Is(err, errNoConnection) && ctx.Err() != nil {
			return err
		}
		again := outage.add(action, l, err, time.Second/2, time.Second/2)
		if isFinal(err) || ctx.Err() != nil || !sleep(ctx.Done(), again) {
			return err
		}
	}
}
