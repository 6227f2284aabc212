package lease

import (
	"sync"
	"sync/atomic"
	"time"
)

const spareIdle = 5 // idle sessions for the renewer and for waits, beside those for calls

// The stock keeps the idle sessions, and passes them on to callers that can get no other.
//
// Invariant: while a lease is held or awaited, one session stays for calls and renewals, so a full pool or server stops
// neither. A wait gets that session only if no other tenure needs it, and gives it back on demand.
type idleConnections struct {
	background  *tasks
	calls       int          // at the same time, at most
	tenures     atomic.Int64 // held, awaited or being released
	sweeper     alarm
	prefersPool func() bool // then no spare session is kept

	mutex         sync.Mutex
	count         int        // of all sessions
	blocking      int        // of the sessions that may wait for a lock
	idle          []*session // the last one is used next
	waits         map[*session]struct{}
	queue         []queuePosition // the first one is served next
	suspectBefore instant         // a session that has been idle since before may be dead
	isClosed      bool
}

// A turn gets a session, or the error of the pool.
type queuePosition chan callResult[*session]

// take returns an idle session, or nil.
func (ic *idleConnections) take(req request, prefersNew bool) *session {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	last := len(ic.idle) - 1
	if last < 0 {
		return nil
	}
	s := ic.idle[last]
	if req.purpose == forRecord { // which may lose its session, so the renewals keep the one that has answered last
		s = ic.idle[0]
	}
	if req.purpose != forRenewal && req.began-s.idleSince > idleTimeout { // a router may have forgotten it
		ic.suspectBefore = req.began
	}
	isForOthers := req.purpose != forRenewal && ic.isNeeded(len(ic.waits)+1)
	isOnly := ic.available() == 1
	wantsSecond := isOnly && (req.purpose == forRecord || isForOthers && req.purpose != forRetry) // so the renewer needs no login
	if isForOthers && req.purpose == forWait || prefersNew && (ic.isSuspect(s) || wantsSecond) {
		return nil
	}
	ic.idle = without(ic.idle, s)
	ic.assign(s, req.purpose)
	return s
}

// available counts the sessions that are idle, or will be soon.
func (ic *idleConnections) available() int { return ic.count - len(ic.waits) - ic.blocking }

func (ic *idleConnections) assign(s *session, p purpose) {
	if p == forWait {
		ic.waits[s] = struct{}{}
	} else if p == forRecord && ic.available() > 1 {
		s.mayBlock = true
		ic.blocking++
	}
}

// add notes a new session, which replaces the doubted ones. A record leaves one of them, because it may lose its own.
func (ic *idleConnections) add(s *session, p purpose) {
	ic.mutex.Lock()
	ic.count++
	ic.assign(s, p)
	ic.closeAndUnlock(func(old *session) bool {
		return p != forWait && ic.isSuspect(old) && (p != forRecord || len(ic.idle) > 1) || ic.isSurplus(old)
	})
}

// adopt keeps a new session for the next caller.
func (ic *idleConnections) adopt(s *session) {
	ic.add(s, forCall)
	ic.put(s)
}

// put takes a session back. What has broken one connection has probably broken the idle ones, too.
func (ic *idleConnections) put(s *session) {
	if s.isBroken {
		ic.markSuspect()
	}
	ic.mutex.Lock()
	delete(ic.waits, s)
	if s.mayBlock {
		s.mayBlock = false
		ic.blocking--
	}
	switch {
	case s.isBroken || s.mustDiscard:
		ic.count--
		ic.background.start(s.discard)
	case len(ic.queue) > 0:
		ic.queue[0] <- callResult[*session]{value: s}
		ic.queue = ic.queue[1:]
	case s.isBorrowed && len(ic.idle) > 0:
		ic.idle = append([]*session{s}, ic.idle...)
	default:
		ic.idle = append(ic.idle, s)
	}
	ic.closeAndUnlock(ic.isSurplus)
}

func (ic *idleConnections) markSuspect() {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	ic.suspectBefore = now()
}

func (ic *idleConnections) wasSuspectWithin(period time.Duration) bool {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	return ic.suspectBefore != 0 && now()-ic.suspectBefore < period
}

func (ic *idleConnections) hasSessions() bool {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	return ic.count > 0
}

// oldestIdle returns the idle session that is closed first, or nil. Another goroutine can take it at any time.
func (ic *idleConnections) oldestIdle() *session {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	if len(ic.idle) == 0 {
		return nil
	}
	return ic.idle[0]
}

// replaceIdle keeps a new session instead of the idle ones.
func (ic *idleConnections) replaceIdle(s *session) {
	ic.mutex.Lock()
	ic.count++
	ic.closeAndUnlock(func(*session) bool { return true })
	ic.put(s)
}

// queue returns a turn for the next session that comes back, and whether there is any that could.
func (ic *idleConnections) enqueue(p purpose) (position queuePosition, hasAny bool) {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	position = make(queuePosition, 1)
	switch {
	case len(ic.idle) > 0:
		position <- callResult[*session]{value: ic.idle[0]}
		ic.idle = ic.idle[1:]
	case p == forRenewal:
		ic.queue = append([]queuePosition{position}, ic.queue...)
	default:
		ic.queue = append(ic.queue, position)
	}
	return position, ic.count > 0
}

// queueForRenewal returns the first turn. It passes over doubted sessions, which the renewal's login is to replace.
func (ic *idleConnections) enqueueRenewal() queuePosition {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	position := make(queuePosition, 1)
	if last := len(ic.idle) - 1; last >= 0 && !ic.isSuspect(ic.idle[last]) {
		position <- callResult[*session]{value: ic.idle[last]}
		ic.idle = ic.idle[:last]
	} else {
		ic.queue = append([]queuePosition{position}, ic.queue...)
	}
	return position
}

// endTurn closes a turn, which may have been served.
func (ic *idleConnections) dequeue(position queuePosition) {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	ic.queue = without(ic.queue, position)
	close(position)
}

// reclaimFromWaits asks a wait to give way if waits have all sessions.
func (ic *idleConnections) reclaimFromWaits() {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	if ic.count == len(ic.waits) {
		for s := range ic.waits {
			s.reclaim()
			break
		}
	}
}

// refuse ends all turns with an error.
func (ic *idleConnections) refuse(err error) {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	for ; len(ic.queue) > 0; ic.queue = ic.queue[1:] {
		ic.queue[0] <- callResult[*session]{err: err}
	}
}

// leave ends what tenures.Add(1) has begun.
func (ic *idleConnections) endTenure() {
	ic.tenures.Add(-1)
	ic.closeWhile(ic.isSurplus)
}

// close ends the idle sessions that no tenure needs. If it is final, later ones are not kept either.
func (ic *idleConnections) close(isFinal bool) {
	ic.mutex.Lock()
	ic.isClosed = ic.isClosed || isFinal
	ic.closeAndUnlock(func(*session) bool { return !ic.isNeeded(len(ic.waits)) })
}

func (ic *idleConnections) closeWhile(condition func(*session) bool) {
	ic.mutex.Lock()
	ic.closeAndUnlock(condition)
}

// closeAndUnlock closes the oldest idle session as long as it meets the condition. A pool has its connections back at once.
func (ic *idleConnections) closeAndUnlock(condition func(*session) bool) {
	var borrowed []*session
	for ; len(ic.idle) > 0 && condition(ic.idle[0]); ic.idle = ic.idle[1:] {
		ic.count--
		if ic.idle[0].isBorrowed {
			borrowed = append(borrowed, ic.idle[0])
		} else {
			ic.background.start(ic.idle[0].close)
		}
	}
	if len(ic.idle) > 0 {
		ic.sweeper.set(afterMaxSleep)
	}
	ic.mutex.Unlock()
	for _, s := range borrowed {
		s.close()
	}
}

// isNeeded returns whether a single session is idle, and has to stay beside so many waits.
func (ic *idleConnections) isNeeded(waits int) bool {
	if len(ic.idle) != 1 {
		return false
	}
	if s := ic.idle[0]; s.isBorrowed && s.pgx == nil { // a wait could give way only by closing its connection
		waits = 0
	}
	return ic.tenures.Load() > int64(waits)
}

func (ic *idleConnections) isSuspect(s *session) bool { return s.idleSince < ic.suspectBefore }

func (ic *idleConnections) isSurplus(s *session) bool {
	return (s.isBorrowed || ic.isClosed || len(ic.idle)-spareIdle > ic.calls || ic.prefersPool()) && !ic.isNeeded(len(ic.waits))
}

func (ic *idleConnections) hasIdledOut(s *session) bool {
	idleTime := now() - s.idleSince
	return idleTime > idleTimeout && !ic.isNeeded(len(ic.waits)) || idleTime > unusedIdleTimeout && ic.tenures.Load() == 0
}
