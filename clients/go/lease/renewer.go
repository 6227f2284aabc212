package lease

import (
	"context"
	"errors"
	"sort"
	"sync"
	"time"
)

const maxRenewalSize = 250

var errPostponed = errors.New("its row is locked, or the server refuses its ttl")

// The renewer renews all leases over one connection, until their work has ended. It goes on after a loss by the clock,
// and after the loss of one of several leases. So other owners do not start beside a work that stops slowly.
//
// A request that is late for the shortest ttl goes on, while the next one takes another connection and gets twice the
// time. So a slow answer still renews the longer leases, and costs no connection.
type renewer struct {
	connections *connections
	alarm       alarm

	mutex             sync.Mutex
	held              map[*Lease]*renewal
	shortest, longest timeouts        // of the held leases
	current, late     *renewalRequest // or nil
	lastLatency       time.Duration   // how long the last request took
	resumeAt          instant         // the current request is late then, or a pause of the outage ends
	outage            outage
	unbatchedUntil    instant // until then, the renewer does without lease_renew_each
}

// A renewalResult is the outcome of renewing one lease.
type renewalResult int

const (
	postponed renewalResult = iota // The row is locked, or the server rejects the TTL.
	renewed
	refused // The lease has expired or was broken.
)

type renewal struct {
	lease       *Lease
	sent, due   instant
	isLocked    bool
	lastRequest *renewalRequest // the last one with this lease
}

// A request renews some leases with one statement.
type renewalRequest struct {
	first  *Lease
	began  instant // of the login, and later of the statement
	isSent bool
	cancel func()
	done   chan struct{}
}

func newRenewer(connections *connections) *renewer {
	r := &renewer{connections: connections, held: make(map[*Lease]*renewal)}
	r.alarm.fire = r.run
	return r
}

func (n *renewal) countFrom(sent instant) {
	n.sent, n.due, n.isLocked = sent, sent+n.lease.options.renewalInterval(), false
}

// add renews a lease whose grant was requested then. That grant shows that the server is there, so no pause outlasts it.
func (r *renewer) add(l *Lease, sent instant) {
	n := &renewal{lease: l}
	n.countFrom(sent)
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.held[l] = n
	if r.current == nil {
		r.resumeAt = 0
	} else {
		r.resumeAt = min(r.resumeAt, n.due)
	}
	r.alarm.set(n.due)
}

// remove ends the renewals of a lease. The last lease ends the requests, too.
func (r *renewer) remove(l *Lease) {
	r.mutex.Lock()
	n := r.held[l]
	delete(r.held, l)
	if n != nil && len(r.held) == 0 {
		r.abandon(r.current)
		r.abandon(r.late)
		r.current, r.late, r.resumeAt, r.outage.since = nil, nil, 0, 0
	}
	r.mutex.Unlock()
	if n != nil && n.lastRequest != nil {
		sleep(n.lastRequest.done, now()+renewalDrainTimeout)
	}
}

// abandon lets Close wait for the end of a request.
func (r *renewer) abandon(q *renewalRequest) {
	if q != nil {
		r.connections.background.start(func() {
			sleep(q.done, now()+renewalDrainTimeout)
			q.cancel()
			<-q.done
		})
	}
}

// run goes on in another goroutine if its request is late.
func (r *renewer) run() {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if q := r.current; q != nil && now() >= r.resumeAt {
		r.leaveBehind(q)
	}
	for due := r.plan(); len(due) > 0; due = r.plan() {
		until := now() + replanInterval
		for len(due) > 0 {
			due = r.renewFirst(due)
			if now() >= until {
				break
			}
		}
	}
}

// leaveBehind lets the next request begin beside a late one. Only one that has a connection is worth waiting for.
func (r *renewer) leaveBehind(q *renewalRequest) {
	ended := q
	if q.isSent {
		ended, r.late = r.late, q
		r.connections.markSuspect()
	}
	if ended != nil {
		ended.cancel()
	}
	r.fail(q, errTimedOut)
	r.resumeAt = 0
}

// plan returns the leases to renew now, the most urgent one first. If there is none, it sets the alarm.
func (r *renewer) plan() (due []*renewal) {
	if r.current != nil {
		r.alarm.set(r.resumeAt)
		return nil
	}
	at, next := now(), never
	r.shortest.ttl, r.longest.ttl = never, 0
	for l, n := range r.held {
		next = min(next, n.due)
		r.shortest.ttl = min(r.shortest.ttl, l.options.ttl)
		r.longest.ttl = max(r.longest.ttl, l.options.ttl)
	}
	next = max(next, r.resumeAt)
	if at < next {
		r.alarm.set(next)
		return nil
	}
	for l, n := range r.held {
		if n.due <= at || !n.isLocked && n.due-at <= l.options.ttl/12 {
			n.due = min(n.due, at)
			due = append(due, n)
		}
	}
	sort.Slice(due, func(i, j int) bool {
		a, b := due[i], due[j]
		if a.isLocked || b.isLocked {
			return b.isLocked && (!a.isLocked || a.due < b.due)
		}
		return add(a.sent, a.lease.options.ttl) < add(b.sent, b.lease.options.ttl)
	})
	return due
}

// renewFirst renews the first leases, and returns the others, or none if another plan is due.
// It unlocks the mutex while it waits for the server.
func (r *renewer) renewFirst(due []*renewal) []*renewal {
	ctx, cancel := context.WithTimeout(context.Background(), r.longest.ttl)
	defer cancel()
	timeout := clamp(2*r.lastLatency, r.shortest.renewalTimeout(), r.longest.renewalInterval())
	q := &renewalRequest{first: due[0].lease, began: now(), cancel: cancel, done: make(chan struct{})}
	defer close(q.done)
	r.current, r.resumeAt = q, never
	req := request{purpose: forRenewal, began: q.began, until: never, connectTimeout: connectTimeoutFor(timeout), isRetry: r.late != nil}
	r.mutex.Unlock()
	s, err := r.connections.get(ctx, req)
	if err == nil {
		defer r.connections.put(s)
		err = s.prepare(ctx, connectTimeoutFor(timeout))
	}
	r.mutex.Lock()
	if err == nil && r.current == q {
		q.began, q.isSent = now(), true
		r.resumeAt = min(r.resumeAt, q.began+timeout)
		r.alarm.set(r.resumeAt)
		due, err = r.send(ctx, s, q, due)
	}
	switch {
	case r.current == q && err != nil:
		r.fail(q, err)
	case r.current == q:
		r.succeed(q)
		if r.late != nil { // whose commit may be slow, and may have made this request skip its rows
			time.AfterFunc(statementTimeout, r.late.cancel)
		}
		return due
	case r.late == q:
		r.late = nil
		if err == nil && (r.current == nil || !r.current.isSent) {
			r.abandon(r.current)
			r.succeed(q)
		}
	}
	return nil
}

func (r *renewer) succeed(q *renewalRequest) {
	r.current, r.lastLatency, r.resumeAt, r.outage.since = nil, now()-q.began, 0, 0
}

func (r *renewer) fail(q *renewalRequest, err error) {
	for l := range r.held {
		l.noteRenewalError(err)
	}
	r.current, r.lastLatency = nil, now()-q.began
	r.resumeAt = r.outage.add("renew", q.first, err, r.shortest.renewalBackoff())
}

// send renews as many of the leases as one statement can, and returns the others.
func (r *renewer) send(ctx context.Context, s *session, q *renewalRequest, due []*renewal) ([]*renewal, error) {
	size, renew := maxRenewalSize, renewEach
	if !s.server.May["lease_renew_each"] || q.began < r.unbatchedUntil {
		size, renew = 1, renewOne
	}
	var leases []*Lease
	for ; len(due) > 0 && size > 0; due = due[1:] {
		if n := due[0]; n.lease.isFromAcquire && n.lease.Err() != nil && !n.lease.leases.isClosed.Load() {
			n.due = never // no work shows when it has stopped
		} else if r.held[n.lease] != nil {
			n.lastRequest = q
			leases, size = append(leases, n.lease), size-len(n.lease.Names)
		}
	}
	if len(leases) == 0 {
		return nil, nil
	}
	r.mutex.Unlock()
	results, err := renew(ctx, s, leases)
	r.mutex.Lock()
	if isFunctionUnavailable(err) {
		r.unbatchedUntil = q.began + batchRetryInterval
	}
	for i, result := range results {
		if n := r.held[leases[i]]; n != nil && n.sent <= q.began && n.due != never {
			n.note(result, q.began, s.server)
		}
	}
	return due, err
}

func renewEach(ctx context.Context, s *session, leases []*Lease) ([]renewalResult, error) {
	response, err := s.execute(ctx, never, renewEachStatement(leases))
	if err != nil {
		return nil, err
	}
	responses, results := elements(response), make([]renewalResult, len(leases))
	for i, l := range leases {
		if len(responses) < len(l.Names) {
			return nil, errors.New("lease_renew_each gave too few answers")
		}
		results[i] = renewed
		for _, element := range responses[:len(l.Names)] {
			if element == "f" {
				results[i] = refused
			} else if element != "t" && results[i] == renewed {
				results[i] = postponed
			}
		}
		responses = responses[len(l.Names):]
	}
	return results, nil
}

// renewOne is for servers before 1.2.
func renewOne(ctx context.Context, s *session, leases []*Lease) ([]renewalResult, error) {
	response, err := s.execute(ctx, never, leases[0].renewStatement(withoutWaiting))
	switch {
	case hasState(err, "55P03", "22"):
		return []renewalResult{postponed}, nil
	case err != nil:
		return nil, err
	case response == "true":
		return []renewalResult{renewed}, nil
	}
	return []renewalResult{refused}, nil
}

// note takes the answer to a renewal that was sent then.
func (n *renewal) note(result renewalResult, sent instant, responder *server) {
	l := n.lease
	if result == postponed {
		l.noteRenewalError(errPostponed)
		n.due, n.isLocked = now()+lockedRenewalInterval, true
		return
	}
	if result == refused {
		l.loseUnlessHandedOver(l.explainRefusal(responder, "it has expired or was broken"))
		if len(l.Names) == 1 {
			l.mayHold.Store(false)
			n.due = never
			return
		}
	}
	l.countFrom(sent)
	n.countFrom(sent)
}
