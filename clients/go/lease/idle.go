package lease

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const spareIdle = 5 // This many idle sessions are kept for the renewer and waiters, in addition to those for calls.

// idleConnections keeps the idle sessions, and the queue of callers that could not get one. Any goroutine may use it.
// Its sweeper closes sessions that have been idle for too long.
//
// Invariant: while a lease is held or awaited, one session stays reserved for calls and renewals, so that a full pool
// or server stops neither. A waiter gets that session only if no other tenure needs it, and returns it on request.
type idleConnections struct {
	background  *tasks
	calls       int          // This is the maximum number of concurrent calls.
	tenures     atomic.Int64 // This many leases are held, awaited or being released.
	connecting  atomic.Int64 // This many sessions are being opened for requests.
	isClosed    atomic.Bool  // After Shutdown or a switch of roles, no spare session is kept.
	sweeper     alarm
	prefersPool func() bool // While it returns true, no spare session is kept.

	// The mutex guards the fields below, and is never held during I/O.
	mutex         sync.Mutex
	count         int        // This counts all sessions, idle or not.
	blocking      int        // This many sessions may be waiting for a lock.
	idle          []*session // The last one is used next.
	waits         map[*session]struct{}
	queue         []queuePosition // The first one is served next.
	suspectBefore instant         // A session that has been idle since before this instant may be dead.
}

// connected has a key for each *idleConnections of the process that has opened a session and still has any.
var connected sync.Map

// closeUnusedSessionsOf closes that database's idle sessions in every Leases that neither holds nor awaits a lease. Each
// new Leases calls it once, because a program that opens one for each job and closes none would otherwise fill the server.
func closeUnusedSessionsOf(database string) {
	connected.Range(func(key, _ any) bool {
		ic := key.(*idleConnections)
		ic.closeWhile(func(s *session) bool {
			return ic.tenures.Load() == 0 && (s.server == nil || s.server.database == database)
		})
		return true
	})
}

// A queuePosition receives a session, or the pool's error.
type queuePosition = chan callResult[*session]

// takeAny is take for a request that will get no new session.
func (ic *idleConnections) takeAny(req request) *session { return ic.take(req, false) }

// take returns an idle session, or nil if none suits the request. With prefersNew, it also passes over a session that
// is suspect or reserved for renewals.
func (ic *idleConnections) take(req request, prefersNew bool) *session {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	last := len(ic.idle) - 1
	if last < 0 {
		return nil
	}
	index := last
	if req.purpose == forRecord { // A record may lose its session, so the renewer keeps the one that responded last.
		index = 0
	}
	s := ic.idle[index]
	if req.purpose != forRenewal && req.began-s.idleSince > idleTimeout { // A router may have dropped the connection.
		ic.suspectBefore = req.began
	}
	isForOthers := req.purpose != forRenewal && ic.isNeeded(len(ic.waits)+1)
	isOnly := ic.available() == 1
	wantsSecond := isOnly && (req.purpose == forRecord || isForOthers && req.purpose != forRetry) // The renewer then never has to connect.
	if isForOthers && req.purpose == forWait || prefersNew && (ic.isSuspect(s) || wantsSecond) {
		return nil
	}
	ic.idle = slices.Delete(ic.idle, index, index+1)
	ic.assign(s, req.purpose)
	return s
}

// takeSpare returns an own idle session, or nil. It leaves a sound one to the renewer, and one to each of the running
// statements, which may not have taken theirs yet.
func (ic *idleConnections) takeSpare(running int) *session {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	last := len(ic.idle) - 1
	if last < 1 || ic.available()-running < 2 {
		return nil
	}
	spare, forRenewer := ic.idle[last], ic.idle[last-1]
	if spare.isBorrowed || spare.server == nil || ic.isSuspect(spare) || ic.isSuspect(forRenewer) {
		return nil
	}
	ic.idle = ic.idle[:last]
	return spare
}

// isBelowLimit reports whether the setting Connections allows another session, not counting that of the renewer.
func (ic *idleConnections) isBelowLimit() bool {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	return ic.count+int(ic.connecting.Load())-len(ic.waits)-1 < ic.calls
}

// available counts the sessions that are idle or will be soon.
func (ic *idleConnections) available() int { return ic.count - len(ic.waits) - ic.blocking }

func (ic *idleConnections) assign(s *session, p purpose) {
	if p == forWait {
		ic.waits[s] = struct{}{}
	} else if p == forRecord && ic.available() > 1 {
		s.mayBlock = true
		ic.blocking++
	}
}

// add registers a new session, which replaces the suspect ones. A record leaves one of those, because it may lose its
// own.
func (ic *idleConnections) add(s *session, p purpose) {
	ic.mutex.Lock()
	ic.countNew(s)
	ic.assign(s, p)
	ic.closeAndUnlock(func(old *session) bool {
		return p != forWait && ic.isSuspect(old) && (p != forRecord || len(ic.idle) > 1) || ic.isSurplus(old)
	})
}

func (ic *idleConnections) countNew(s *session) {
	ic.count++
	if !s.isBorrowed {
		connected.Store(ic, nil)
	}
}

// adopt keeps a new session for the next caller.
func (ic *idleConnections) adopt(s *session) {
	ic.add(s, forCall)
	ic.put(s)
}

// put takes a session back. If it is broken, the idle ones become suspect, because the cause probably affects them too.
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
		ic.idle = slices.Insert(ic.idle, 0, s)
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

// oldestIdle returns the idle session that would be closed first, or nil. Another goroutine can take it at any time.
func (ic *idleConnections) oldestIdle() *session {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	if len(ic.idle) == 0 {
		return nil
	}
	return ic.idle[0]
}

// replaceIdle closes the idle sessions, and keeps a new one instead.
func (ic *idleConnections) replaceIdle(s *session) {
	ic.mutex.Lock()
	ic.countNew(s)
	ic.closeAndUnlock(func(*session) bool { return true })
	ic.put(s)
}

// enqueue queues for the next session that is returned. hasAny is false if no session exists that could be.
func (ic *idleConnections) enqueue(p purpose) (position queuePosition, hasAny bool) {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	position = make(queuePosition, 1)
	switch {
	case len(ic.idle) > 0:
		position <- callResult[*session]{value: ic.idle[0]}
		ic.idle = ic.idle[1:]
	case p == forRenewal:
		ic.queue = slices.Insert(ic.queue, 0, position)
	default:
		ic.queue = append(ic.queue, position)
	}
	return position, ic.count > 0
}

// enqueueRenewal goes to the front of the queue. It skips suspect sessions, which the renewal's new connection will
// replace.
func (ic *idleConnections) enqueueRenewal() queuePosition {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	position := make(queuePosition, 1)
	if last := len(ic.idle) - 1; last >= 0 && !ic.isSuspect(ic.idle[last]) {
		position <- callResult[*session]{value: ic.idle[last]}
		ic.idle = ic.idle[:last]
	} else {
		ic.queue = slices.Insert(ic.queue, 0, position)
	}
	return position
}

// dequeue leaves the queue and closes the position, which may already have received a session.
func (ic *idleConnections) dequeue(position queuePosition) {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	ic.queue = slices.DeleteFunc(ic.queue, func(each queuePosition) bool { return each == position })
	close(position)
}

// reclaimFromWaits asks one waiter to return its session if waiters have all of them.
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

// refuse passes the error to every caller in the queue.
func (ic *idleConnections) refuse(err error) {
	ic.mutex.Lock()
	defer ic.mutex.Unlock()
	for ; len(ic.queue) > 0; ic.queue = ic.queue[1:] {
		ic.queue[0] <- callResult[*session]{err: err}
	}
}

// endTenure undoes tenures.Add(1), and closes the sessions that are no longer needed.
func (ic *idleConnections) endTenure() {
	ic.tenures.Add(-1)
	ic.closeWhile(ic.isSurplus)
}

// closeUnneeded closes the idle sessions that no tenure needs.
func (ic *idleConnections) closeUnneeded() {
	ic.closeWhile(func(*session) bool { return !ic.isNeeded(len(ic.waits)) })
}

func (ic *idleConnections) closeWhile(condition func(*session) bool) {
	ic.mutex.Lock()
	ic.closeAndUnlock(condition)
}

// closeAndUnlock closes the oldest idle session for as long as it meets the condition. Own sessions are closed in the
// background, and borrowed ones are back in their pool when it returns.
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
	} else if ic.count == 0 {
		connected.Delete(ic)
	}
	ic.mutex.Unlock()
	for _, s := range borrowed {
		s.close()
	}
}

// isNeeded reports whether only one session is idle, and must stay because there are more tenures than waiters on the
// server.
func (ic *idleConnections) isNeeded(waits int) bool {
	if len(ic.idle) != 1 {
		return false
	}
	if s := ic.idle[0]; s.isBorrowed && s.pgx == nil { // A waiter could return this session only by closing its connection.
		waits = 0
	}
	return ic.tenures.Load() > int64(waits)
}

func (ic *idleConnections) isSuspect(s *session) bool { return s.idleSince < ic.suspectBefore }

func (ic *idleConnections) isSurplus(s *session) bool {
	return (s.isBorrowed || ic.isClosed.Load() || len(ic.idle)-spareIdle > ic.calls || ic.prefersPool()) && !ic.isNeeded(len(ic.waits))
}

func (ic *idleConnections) hasIdledOut(s *session) bool {
	idleTime := now() - s.idleSince
	return idleTime > idleTimeout && !ic.isNeeded(len(ic.waits)) || idleTime > unusedIdleTimeout && ic.tenures.Load() == 0
}
