package lease

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	idleLimit  = time.Minute // then a connection is closed, except the last one
	spareIdle  = 5           // idle connections for the renewer and for waits, beside those for calls
	staleLimit = 2 * time.Second
)

// sessions keeps the connections that are not in use, for calls, waits and the renewer.
//
// While a lease is held, one connection is reserved for the renewer, normally that of the first grant. So a single lease
// needs a single connection, and a full pool or server stops no renewal.
type sessions struct {
	source   *source
	calls    int // at the same time, at most
	sweeper  alarm
	keepNone atomic.Bool

	mutex        sync.Mutex
	idle         []*session // the last one was used last
	reserved     *session
	wantsReserve bool
}

func newSessions(source *source, calls int) *sessions {
	p := &sessions{source: source, calls: calls}
	p.sweeper.ring = p.sweep
	return p
}

// with lends a session to the call. The drivers do not show that an idle connection has ended, or leads to a server
// that is a standby now. So the call is repeated if it fails like that on a connection that is not new.
func (p *sessions) with(ctx context.Context, t times, call func(*session) error) error {
	for repeats := p.source.mayBeStale(); ; repeats-- {
		s, err := p.take(ctx, t)
		if err != nil {
			return err
		}
		isOld := s.statements > 0 || s.isBorrowed
		err = s.use(ctx, t, call)
		isStale := isOld && s.isBroken && err != errSilent && !hasMoved(err)
		p.put(s)
		if err == nil || !isStale || repeats == 0 || ctx.Err() != nil {
			return err
		}
	}
}

// take returns an idle session, or connects.
func (p *sessions) take(ctx context.Context, t times) (*session, error) {
	if s := p.takeIdle(); s != nil {
		// A router may have forgotten a connection that was idle for long.
		if now()-s.idleSince < idleLimit || s.identify(ctx, staleLimit) == nil {
			return s, nil
		}
		go s.discard()
	}
	return p.source.connect(ctx, t)
}

// put takes a session back. What has broken one connection has probably broken the idle ones, too.
func (p *sessions) put(s *session) {
	if s.isBroken {
		p.source.known.Store(nil)
		for _, idle := range p.takeAllIdle() {
			go idle.close()
		}
	}
	switch {
	case s.isBroken || s.isCancelled || s.server == nil:
		go s.discard()
	case p.keep(s):
	case s.isBorrowed:
		s.close()
	default:
		go s.close()
	}
}

func (p *sessions) keep(s *session) bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	switch {
	case p.wantsReserve && p.reserved == nil:
		p.reserved = s
	case s.isBorrowed || len(p.idle)-spareIdle >= p.calls || p.keepNone.Load():
		return false
	default:
		if p.idle = append(p.idle, s); len(p.idle) > 1 {
			p.sweeper.set(p.idle[0].idleSince + idleLimit)
		}
	}
	return true
}

// reserve keeps the next session that comes back for the renewer.
func (p *sessions) reserve() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.wantsReserve = true
}

// takeReserved ends the reservation, and returns its session or nil.
func (p *sessions) takeReserved() (s *session) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	s, p.reserved, p.wantsReserve = p.reserved, nil, false
	return s
}

func (p *sessions) takeIdle() (s *session) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if last := len(p.idle) - 1; last >= 0 {
		s, p.idle = p.idle[last], p.idle[:last]
	}
	return s
}

func (p *sessions) takeAllIdle() (all []*session) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	all, p.idle = p.idle, nil
	return all
}

func (p *sessions) sweep() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for ; len(p.idle) > 1; p.idle = p.idle[1:] {
		if due := p.idle[0].idleSince + idleLimit; now() < due {
			p.sweeper.set(due)
			return
		}
		go p.idle[0].close()
	}
}
