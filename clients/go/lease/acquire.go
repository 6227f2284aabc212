package lease

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// acquire takes the lease, and starts its run. After an error, nothing is left held.
func (l *Lease) acquire(ctx context.Context) error {
	until := add(now(), l.options.wait)
	err := l.repeat(ctx, until, func() error { return l.prepare(ctx, until) })
	if err == nil {
		err = l.takeInTurn(ctx, until)
	}
	if err == nil {
		err = l.startRun()
	}
	if err == nil {
		err = l.startWork()
	}
	if err != nil {
		l.leases.renewer.remove(l)
		l.abandon()
	}
	return err
}

// abandon releases what a request may have got.
func (l *Lease) abandon() {
	if l.mayHold.Load() {
		l.release(releaseLimit, 0, add(now(), clamp(l.options.ttl, releaseLimit, never)))
	}
}

// prepare lets the server refuse bad options before the wait and the work, and fixes the key of the run.
func (l *Lease) prepare(ctx context.Context, until instant) error {
	if l.options.keep == 0 && !l.options.run.isWanted() {
		return nil
	}
	return l.leases.calls.with(ctx, until, l.options.times, func(s *session) (err error) {
		if l.options.keep != 0 {
			_, err = s.ask(ctx, l.options.answer(), l.keepStatement())
		}
		if err == nil && l.options.run.isWanted() {
			err = l.prepareRun(ctx, s)
		}
		return err
	})
}

func (l *Lease) takeInTurn(ctx context.Context, until instant) error {
	if l.options.wait > 0 {
		l.warnIfNested()
		leave, err := l.leases.waits.awaitTurn(ctx, l, until)
		defer leave()
		if err != nil {
			return err
		}
	}
	return l.repeat(ctx, until, func() error { return l.take(ctx, until) })
}

// warnIfNested does not fail, because the caller can be a goroutine that the outer work does not wait for.
func (l *Lease) warnIfNested() {
	for outer := l.outer; outer != nil; outer = outer.outer {
		for _, name := range l.Names {
			if outer.hasName(name) && outer.Err() == nil {
				l.leases.log.say(fmt.Sprintf("waiting for lease %q inside the work that holds it: leases are not reentrant", name))
			}
		}
	}
}

// repeat makes a step of acquire again during an outage, until then.
func (l *Lease) repeat(ctx context.Context, until instant, step func() error) error {
	var outage outage
	for ctx.Err() == nil {
		began := now()
		err := step()
		if ctx.Err() != nil {
			break
		}
		if err == nil || errors.Is(err, ErrNotAcquired) {
			return err
		}
		at := now()
		// After a lost answer, the same owner asks again and gets the same tenure.
		isInDoubt := l.mayHold.Load() && at-until < clamp(l.options.ttl, 0, doubtLimit)
		isHopeless := isFinal(err) || refusesLogin(err) && !l.leases.sessions.source.hasConnected.Load()
		if isHopeless || at >= until && !isInDoubt {
			return err
		}
		if isUnanswered(err) && at-began > time.Second {
			outage.since = 0 // the server was there until now
		}
		again := outage.add("acquire", l, err, time.Second/2, 30*time.Second)
		if at < until && until < again {
			again = until
		}
		sleep(ctx.Done(), again)
	}
	return ctx.Err()
}

// take tries the lease, and then waits for it until then.
func (l *Lease) take(ctx context.Context, until instant) error {
	isHeld, err := l.try(ctx, until)
	for err == nil && !isHeld && now() < until {
		isHeld, err = l.wait(ctx, until)
	}
	if err == nil && !isHeld {
		return l.notAcquired()
	}
	return err
}

func (l *Lease) notAcquired() error { return fmt.Errorf("%w: %s", ErrNotAcquired, title(l.Names)) }

func (l *Lease) try(ctx context.Context, until instant) (isHeld bool, err error) {
	err = l.leases.calls.with(ctx, until, l.options.times, func(s *session) (err error) {
		isHeld, err = l.request(ctx, s, l.options.answer(), l.tryStatement())
		if l.options.wait > 0 && hasState(err, "42501") { // a role may have the right to wait, but not to try
			isHeld, err = l.request(ctx, s, l.options.answer(), l.waitStatement(now()))
		}
		return err
	})
	return isHeld, err
}

// request asks for the lease. If ctx ends, the server ends a wait, and this function still reads the answer.
// In any other order, a grant could come after the release, and keep other owners out until it expires.
func (l *Lease) request(ctx context.Context, s *session, patience time.Duration, statement statement) (bool, error) {
	asking, end := context.WithTimeout(context.Background(), patience)
	defer end()
	defer afterEnd(ctx, func() { time.AfterFunc(farewell, end) })()
	if statement.isWait {
		go l.supervise(ctx, asking, end)
	}
	sent := now()
	tokens, err := s.ask(asking, never, statement)
	end()
	if tokens != "" || isUnanswered(err) || ctx.Err() != nil {
		l.mayHold.Store(true)
	} else if err == nil && len(l.Names) == 1 { // of several leases, some may be left
		l.mayHold.Store(false)
	}
	if ctx.Err() != nil {
		s.isCancelled = statement.isWait
		return false, ctx.Err()
	}
	if err != nil || tokens == "" {
		return false, err
	}
	return l.accept(ctx, s, tokens, sent)
}

// accept passes a grant to the clock and the renewer. It returns false if the tenure is over already.
func (l *Lease) accept(ctx context.Context, s *session, tokens string, sent instant) (bool, error) {
	if at := now(); at-sent > l.options.renewal() {
		// The server granted the lease at an unknown time since then. That of a renewal is known.
		sent = at
		if renewed, err := s.ask(ctx, l.options.patience(), l.renewStatement("")); err != nil || renewed != "true" {
			return false, err
		}
	}
	l.Tokens = make(map[string]int64, len(l.Names))
	for i, digits := range elements(tokens) {
		token, err := strconv.ParseInt(digits, 10, 64)
		if err != nil {
			return false, err
		}
		l.Tokens[l.Names[i]] = token
	}
	if len(l.Names) == 1 {
		l.Name = l.Names[0]
		l.Token = l.Tokens[l.Name]
	}
	l.server = s.server
	l.countFrom(sent)
	l.leases.renewer.add(l, sent)
	return true, nil
}
