package lease

import (
	"context"
	"errors"
	"sort"
	"sync"
	"time"
)

const (
	batchSize   = 250
	lockedPause = time.Second / 5  // until a lease whose row was locked is asked for again
	batchLimit  = time.Second / 10 // for which a release waits for a batch with its lease
	planLimit   = time.Second / 20 // after which the renewer looks again which leases are most urgent
)

var errPostponed = errors.New("its row is locked, or the server refuses its ttl")

// The renewer renews all leases over one connection, until their work has ended. It goes on after a loss by the clock,
// and after the loss of one of several leases. So other owners do not start beside a work that stops slowly.
type renewer struct {
	sessions *sessions
	alarm    alarm

	mutex     sync.Mutex
	held      map[*Lease]*renewal
	isRunning bool
	shortest  times    // of the held leases
	running   *request // or nil
	outage    outage
	resumeAt  instant // during an outage

	singlyTo instant // until then, the running goroutine does without lease_renew_each
}

type renewal struct {
	lease       *Lease
	due, expiry instant
	isLocked    bool
	request     *request // the last one with this lease
}

// A request renews a batch.
type request struct {
	cancel func()
	done   chan struct{}
}

func newRenewer(sessions *sessions) *renewer {
	r := &renewer{sessions: sessions, held: make(map[*Lease]*renewal)}
	r.alarm.ring = r.run
	return r
}

func (n *renewal) countFrom(sent instant) {
	n.due, n.expiry, n.isLocked = sent+n.lease.options.renewal(), add(sent, n.lease.options.ttl), false
}

// add renews a lease whose grant was requested then.
func (r *renewer) add(l *Lease, sent instant) {
	n := &renewal{lease: l}
	n.countFrom(sent)
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.held[l] = n
	if r.running == nil {
		r.sessions.reserve()
	}
	if l.options.ttl < r.shortest.ttl {
		if r.shortest = l.options.times; r.running != nil { // which has the patience of a longer ttl
			time.AfterFunc(l.options.patience(), r.running.cancel)
		}
	}
	r.resumeAt = 0 // the server is back
	r.alarm.set(n.due)
}

// remove ends the renewals of a lease. The last lease gives the connection back.
func (r *renewer) remove(l *Lease) {
	r.mutex.Lock()
	n := r.held[l]
	delete(r.held, l)
	var unused *session
	if n != nil && len(r.held) == 0 {
		if unused = r.sessions.takeReserved(); r.running != nil {
			time.AfterFunc(batchLimit, r.running.cancel)
		}
	}
	isAsked := n != nil && n.request != nil && n.request == r.running
	r.mutex.Unlock()
	if unused != nil {
		r.sessions.put(unused)
	}
	if isAsked {
		sleep(n.request.done, now()+batchLimit)
	}
}

func (r *renewer) run() {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.isRunning {
		return
	}
	r.isRunning = true
	for due := r.plan(); len(due) > 0; due = r.plan() {
		for until := now() + planLimit; len(due) > 0; {
			if due = r.renewFirst(due); now() >= until {
				break
			}
		}
	}
	r.isRunning = false
}

// plan returns the leases to renew now, the most urgent one first. If there is none, it sets the alarm.
func (r *renewer) plan() (due []*renewal) {
	at, next := now(), never
	r.shortest = timesFor(Forever)
	for l, n := range r.held {
		next = clamp(n.due, 0, next)
		if l.options.ttl < r.shortest.ttl {
			r.shortest = l.options.times
		}
	}
	if len(r.held) == 0 {
		r.outage.since = 0
	}
	if next = clamp(next, r.resumeAt, never); at < next {
		r.alarm.set(next)
		return nil
	}
	for l, n := range r.held {
		if n.due <= at || !n.isLocked && n.due-at <= l.options.ttl/12 {
			n.due = clamp(n.due, 0, at)
			due = append(due, n)
		}
	}
	sort.Slice(due, func(i, j int) bool {
		a, b := due[i], due[j]
		if a.isLocked || b.isLocked {
			return b.isLocked && (!a.isLocked || a.due < b.due)
		}
		return a.expiry < b.expiry
	})
	return due
}

// renewFirst renews a batch of the first leases, and returns the others, or none after an error.
// It unlocks the mutex while it waits for the server.
func (r *renewer) renewFirst(due []*renewal) []*renewal {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	running, shortest, first := &request{cancel, make(chan struct{})}, r.shortest, due[0].lease
	defer close(running.done)
	r.running = running
	s := r.sessions.takeReserved()
	r.mutex.Unlock()

	var err error
	if s == nil {
		s, err = r.sessions.take(ctx, shortest)
	}
	if err == nil && s.server == nil {
		err = s.identify(ctx, shortest.patience())
	}
	if err == nil {
		due, err = r.send(ctx, s, shortest.patience(), due)
	}

	r.mutex.Lock()
	if r.running = nil; len(r.held) > 0 {
		r.sessions.reserve()
	}
	if s != nil {
		r.sessions.put(s)
	}
	if len(r.held) == 0 {
		return nil
	}
	if err == nil {
		r.outage.since = 0
		return due
	}
	for l := range r.held {
		l.noteTrouble(err)
	}
	r.resumeAt = r.outage.add("renew", first, err, time.Second/5, r.shortest.ttl/10)
	return nil
}

// send renews as many of the leases as one statement can, and returns the others.
func (r *renewer) send(ctx context.Context, s *session, patience time.Duration, due []*renewal) ([]*renewal, error) {
	size, ask := batchSize, renewEach
	if !s.server.HasEach || now() < r.singlyTo {
		size, ask = 1, renewOne
	}
	var batch []*Lease
	r.mutex.Lock()
	for ; len(due) > 0 && size > 0; due = due[1:] {
		if n := due[0]; r.held[n.lease] != nil {
			n.request = r.running
			batch, size = append(batch, n.lease), size-len(n.lease.Names)
		}
	}
	r.mutex.Unlock()
	if len(batch) == 0 {
		return nil, nil
	}
	sent := now()
	verdicts, err := ask(ctx, s, patience, batch)
	if hasState(err, "42883", "42501") { // a pooler's session has the library of 1.1, or the role has only the older rights
		r.singlyTo = sent + time.Minute
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	for i, verdict := range verdicts {
		if n := r.held[batch[i]]; n != nil {
			n.note(verdict, sent)
		}
	}
	return due, err
}

func renewEach(ctx context.Context, s *session, patience time.Duration, batch []*Lease) ([]verdict, error) {
	answer, err := s.ask(ctx, patience, renewEachStatement(batch))
	if err != nil {
		return nil, err
	}
	answers, verdicts := elements(answer), make([]verdict, len(batch))
	for i, l := range batch {
		if len(answers) < len(l.Names) {
			return nil, errors.New("lease_renew_each gave too few answers")
		}
		verdicts[i] = yes
		for _, renewed := range answers[:len(l.Names)] {
			if renewed == "f" {
				verdicts[i] = no
			} else if renewed != "t" && verdicts[i] == yes {
				verdicts[i] = unknown
			}
		}
		answers = answers[len(l.Names):]
	}
	return verdicts, nil
}

// renewOne is for servers before 1.2.
func renewOne(ctx context.Context, s *session, patience time.Duration, batch []*Lease) ([]verdict, error) {
	switch renewed, err := s.ask(ctx, patience, batch[0].renewStatement(withoutWaiting)); {
	case hasState(err, "55P03", "22"):
		return []verdict{unknown}, nil
	case err != nil:
		return nil, err
	case renewed == "true":
		return []verdict{yes}, nil
	}
	return []verdict{no}, nil
}

// note takes the answer to a renewal that was sent then.
func (n *renewal) note(answer verdict, sent instant) {
	l := n.lease
	if answer == unknown {
		l.noteTrouble(errPostponed)
		n.due, n.isLocked = now()+lockedPause, true
		return
	}
	if answer == no {
		l.loseUnlessHandedOver()
		if len(l.Names) == 1 {
			l.mayHold.Store(false)
			n.due = never
			return
		}
	}
	l.countFrom(sent)
	n.countFrom(sent)
}
