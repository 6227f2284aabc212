package lease

import "strconv"

// A place is what a waiter that polls knows about its position in the server's queue. Its acquisition uses it, so it
// needs no lock. "Places" in doc/internals/waiting.md has the protocol.
//
// Invariant: a waiter that has sent such a poll, and gets no grant, sends a release without a token.
type place struct {
	mayExist bool // A poll has been submitted.
	position int  // The first waiter has 1. It is 0 before the first response, and after a blocking wait.
	movedAt  instant
}

// notePosition stores the position that a poll has reported. If the server could keep no place, that counts as 1.
func (p *place) notePosition(response string) {
	position, _ := strconv.Atoi(response)
	position = max(position, 1)
	if position != p.position {
		p.position, p.movedAt = position, now()
	}
}

// nextPoll returns when to poll again, which is soon near the front of a queue that moves. Every step divides the longer
// ones, so the polls of a process coincide, and share a batch.
func (p *place) nextPoll(at instant) instant {
	wanted := instant(p.position) * clamp((at-p.movedAt)/placeAgeDivisor, minPausePerPosition, maxPausePerPosition)
	step := maxPollStep
	for step > wanted && step > minPollStep {
		step /= 2
	}
	return at - at%step + step
}

// mayPoll reports whether the server can keep a place for that lease and this role.
func (s *server) mayPoll(l *Lease) bool {
	if len(l.Names) > 1 {
		return s.mayPollAll
	}
	return s.mayPollOne
}

// mustPoll reports whether a blocking wait could occupy a pooler's server connection or outlive its client, and can be
// avoided.
func (a *acquisition) mustPoll(s *server) bool {
	return (s.mayBePooled || s.prefersPolling) && !a.leases.waits.isChosen && s.mayPoll(a.Lease)
}

// pollAlone polls without a batch.
func (a *acquisition) pollAlone(s *session) (grant, error) {
	got, err := a.send(s, a.options.attemptTimeout(), a.pollStatement())
	if hasState(err, "40P01") { // The hosted script can deadlock above READ COMMITTED, and the next poll is the retry.
		return grant{}, nil
	}
	// If the privilege has been revoked since the session was opened, the wait continues without a place.
	if hasState(err, "42501") && s.identify(a.ctx, a.options.attemptTimeout()) == nil && !s.server.mayPoll(a.Lease) {
		a.responder = s.server
		return grant{}, nil
	}
	return got, err
}

// giveUpPlace also releases a tenure that was handed over meanwhile. If that hand-over has not committed, the release
// continues in the background. Any other failure is ignored, because the place and the tenure soon lapse.
func (l *Lease) giveUpPlace() {
	r := release{lease: l, attemptTimeout: giveUpTimeout, expiry: now() + l.options.ttl}
	if hasState(r.attempt(now(), now()+giveUpTimeout), "55P03") {
		l.inBackground(func() { r.runInBackground(nil) })
	}
}
