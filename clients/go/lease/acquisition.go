package lease

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"
)

// An acquisition takes a lease, and starts its run. Invariant: after an error, nothing is left held, or
// it is being released in the background.
type acquisition struct {
	*Lease
	ctx          context.Context // ends the acquisition
	began, until instant         // of the wait
	pollsUntil   instant         // because the wait had no connection
	run          runCheck
	isSilent     bool // the last request got no answer in time
	hasAsked     bool // for a session
}

// A grant is the server's answer to a request that was sent then.
type grant struct {
	tokens string // empty if the lease is not available
	sent   instant
	server *server
}

// acquire ends with ctx. isCancellable tells whether the caller's own context can end, and not only Shutdown.
func (l *Lease) acquire(ctx context.Context, isCancellable bool) error {
	began := now()
	a := &acquisition{Lease: l, ctx: ctx, began: began, until: add(began, l.options.wait)}
	obtain := a.obtain
	if isCancellable {
		obtain = a.obtainOrAbandon
	}
	if err := obtain(); err != nil {
		return err
	}
	err := a.startRun() // is never abandoned, because that could use up an attempt without calling the work
	if err == nil {
		err = l.startWork(began)
	}
	if err != nil {
		a.undo()
	}
	return err
}

// obtain gets the grant.
func (a *acquisition) obtain() (err error) {
	if a.options.keep != 0 || a.options.run.isWanted() {
		err = a.repeat(a.prepare)
	}
	if err == nil {
		err = a.takeInTurn()
	}
	if err != nil {
		a.undo()
	}
	return err
}

// obtainOrAbandon returns when the context ends, even if the server is unresponsive. The background then waits for the
// response, and releases a late grant.
func (a *acquisition) obtainOrAbandon() error {
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		err = a.obtain()
	}()
	select {
	case <-done:
	case <-a.ctx.Done():
	}
	timeout := cleanupLimit
	if a.ctx.Err() == context.Canceled {
		timeout = cancelLimit
	}
	if !sleep(done, now()+timeout) {
		return err
	}
	a.inBackground(func() {
		<-done
		if err == nil {
			a.undo()
		}
	})
	return a.ctx.Err()
}

// undo releases whatever the server may have granted.
func (a *acquisition) undo() {
	r := release{lease: a.Lease, limit: releaseLimit, expiry: add(now(), max(a.options.ttl, releaseLimit))}
	if a.isSilent {
		r.limit = lossLimit
	}
	r.run()
}

// demand gives a login 10 seconds, because no lease can expire meanwhile. Only the first one may outlast the wait.
func (a *acquisition) demand(p purpose) demand {
	d := demand{purpose: p, began: now(), until: never, login: tryLimit}
	if a.hasAsked && a.until > d.began {
		d.until = a.until
	} else {
		d.mayBeOnlyTry = true
	}
	a.hasAsked = true
	return d
}

// prepare lets the server refuse bad options before the wait and the work, and fixes the key of the run.
func (a *acquisition) prepare() error {
	return a.link.connections.call(a.ctx, a.demand(forCall), func(s *session) (err error) {
		if a.options.keep != 0 {
			_, err = s.ask(a.ctx, a.options.answer(), a.keepStatement())
		}
		if err == nil && a.options.run.isWanted() {
			err = a.checkRun(a.ctx, s)
		}
		return err
	})
}

func (a *acquisition) takeInTurn() error {
	if a.options.wait > 0 {
		a.warnIfNested()
		defer time.AfterFunc(nestedLimit, a.Lease.warnOfDeadlock).Stop()
		leave, err := a.leases.waits.awaitTurn(a)
		defer leave()
		if err != nil {
			return err
		}
	}
	return a.repeat(a.take)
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

// warnOfDeadlock follows a long wait of a holder. Two holders that wait for each other renew their leases without end.
func (l *Lease) warnOfDeadlock() {
	var held []string
	for outer := l.outer; outer != nil; outer = outer.outer {
		if outer.Err() == nil {
			held = append(held, outer.Names...)
		}
	}
	if held != nil {
		l.leases.log.say(fmt.Sprintf("the holder of lease %s has waited 10 s for lease %s, which can be a deadlock: "+
			"take them together as a list of names, with lease.Also", title(held), title(l.Names)))
	} else {
		l.warnOfOpenFence()
	}
}

// warnOfOpenFence looks for a released lease that its fence has kept during the whole wait. No context tells whether
// that transaction is the waiter's.
func (l *Lease) warnOfOpenFence() {
	l.leases.behindFence.Range(func(key, since any) bool {
		kept := key.(*Lease)
		if now()-since.(instant) < nestedLimit || !kept.hasOpenFence() {
			return true
		}
		l.leases.log.sayRarely("fence", fmt.Errorf("an open fenced transaction keeps lease %s, and a call has waited 10 s for lease %s. "+
			"Inside that transaction, this can be a deadlock: take them once, as a list of names, with lease.Also", title(kept.Names), title(l.Names)))
		return false
	})
}

// repeat makes a step again during an outage, until the end of the wait.
func (a *acquisition) repeat(step func() error) error {
	var outage outage
	for began := a.began; a.ctx.Err() == nil; began = now() {
		err := step()
		if a.ctx.Err() != nil {
			break
		}
		if err == nil || errors.Is(err, ErrNotAcquired) {
			return err
		}
		at := now()
		// After a lost answer, the same owner asks again and gets the same tenure.
		isInDoubt := a.mayHold.Load() && at-a.until < min(a.options.ttl, doubtLimit)
		isHopeless := isFinal(err) || refusesLogin(err) && !a.link.connections.source.hasConnected.Load()
		if isHopeless || at >= a.until && !isInDoubt {
			return err
		}
		if isUnanswered(err) && at-began > time.Second {
			outage.since = 0 // the server was there until now
		}
		again := outage.add("acquire", a.Lease, err, time.Second/2, 30*time.Second)
		if at < a.until && a.until < again {
			again = a.until
		}
		sleep(a.ctx.Done(), again)
	}
	return a.ctx.Err()
}

// take tries the lease, and then waits for it.
func (a *acquisition) take() error {
	for ask := a.try; ; ask = a.wait {
		got, err := ask()
		if err == nil && got.tokens != "" {
			got, err = a.confirm(got)
		}
		switch {
		case err != nil:
			return err
		case got.tokens != "":
			return a.accept(got)
		case now() >= a.until:
			return a.notAcquired()
		}
	}
}

func (l *Lease) notAcquired() error { return fmt.Errorf("%w: %s", ErrNotAcquired, title(l.Names)) }

func (a *acquisition) try() (got grant, err error) {
	own := &change{lease: a.Lease, time: a.options.ttl, patience: a.options.answer(), demand: a.demand(forCall)}
	answer := a.link.batches.make(a.ctx, own, func() { got, err = a.tryAlone(own.demand) })
	switch answer {
	case "":
	case "0":
		a.mayHold.Store(false)
	default:
		a.mayHold.Store(true)
		got = grant{answer, own.batch.sent, own.batch.server}
	}
	if err == nil {
		err = a.ctx.Err()
	}
	return got, err
}

func (a *acquisition) tryAlone(d demand) (got grant, err error) {
	err = a.link.connections.call(a.ctx, d, func(s *session) (err error) {
		got, err = a.request(s, a.options.answer(), a.tryStatement())
		if a.options.wait > 0 && hasState(err, "42501") { // a role may have the right to wait, but not to try
			got, err = a.request(s, a.options.answer(), a.waitStatement(now()))
		}
		return err
	})
	return got, err
}

// request asks for the lease. If the context ends, it still reads the answer. In any other order, a grant could come
// after the release, and keep other owners out until it expires.
func (a *acquisition) request(s *session, patience time.Duration, statement statement) (got grant, err error) {
	asking, end := context.WithTimeout(context.Background(), patience)
	defer end()
	defer afterEnd(a.ctx, func() { time.AfterFunc(farewell, end) })()
	got.sent, got.server = now(), s.server
	if statement.isWait {
		got.tokens, err = a.supervise(asking, end, s, statement)
	} else {
		got.tokens, err = s.ask(asking, never, statement)
	}
	a.isSilent = isSilence(err)
	if got.tokens != "" || isUnanswered(err) || hasState(err, "57014") {
		a.mayHold.Store(true)
	} else if err == nil && len(a.Names) == 1 { // of several leases, some may be left
		a.mayHold.Store(false)
	}
	if a.ctx.Err() != nil {
		return grant{}, a.ctx.Err()
	}
	return got, err
}

// confirm renews a lease that the server has granted at an unknown time in a long request. It returns no grant if the
// tenure is over already.
func (a *acquisition) confirm(got grant) (grant, error) {
	if now()-got.sent <= a.options.renewal() {
		return got, nil
	}
	var renewed string
	err := a.link.connections.call(a.ctx, newDemand(forCall, a.options.times), func(s *session) (err error) {
		got.sent = now()
		renewed, err = s.ask(a.ctx, a.options.answer(), a.renewStatement(""))
		return err
	})
	if renewed != "true" {
		return grant{}, err
	}
	return got, err
}

// accept passes a grant to the clock and the renewer.
func (a *acquisition) accept(got grant) error {
	a.Tokens = make(map[string]int64, len(a.Names))
	for i, digits := range elements(got.tokens) {
		token, err := strconv.ParseInt(digits, 10, 64)
		if err != nil {
			return err
		}
		a.Tokens[a.Names[i]] = token
	}
	if len(a.Names) == 1 {
		a.Name = a.Names[0]
		a.Token = a.Tokens[a.Name]
	}
	a.server = got.server
	a.countFrom(got.sent)
	a.link.renewer.add(a.Lease, got.sent)
	return nil
}
