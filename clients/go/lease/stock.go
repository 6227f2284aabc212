package lease

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	idleLimit = time.Minute      // then a session is closed, or doubted if a tenure needs it
	restLimit = 10 * time.Second // the same while there is no tenure
	spareIdle = 5                // idle sessions for the renewer and for waits, beside those for calls
)

// The stock keeps the idle sessions, and passes them on to callers that can get no other.
//
// Invariant: while a lease is held or awaited, one session stays for calls and renewals, so a full pool or server stops
// neither. A wait gets that session only if no other tenure needs it, and gives it back on demand.
type stock struct {
	background *tasks
	calls      int          // at the same time, at most
	tenures    atomic.Int64 // held, awaited or being released
	sweeper    alarm
	isScarce   func() bool // then no spare session is kept

	mutex     sync.Mutex
	count     int        // of all sessions
	blocking  int        // of the sessions that may wait for a lock
	idle      []*session // the last one is used next
	waits     map[*session]struct{}
	turns     []turn  // the first one is served next
	doubtedAt instant // a session that has been idle since before may be dead
	isClosed  bool
}

// A turn gets a session, or the error of the pool.
type turn chan result[*session]

func newStock(calls int, background *tasks) *stock {
	return &stock{background: background, calls: calls, waits: make(map[*session]struct{})}
}

// take returns an idle session, or nil.
func (k *stock) take(d demand, prefersNew bool) *session {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	last := len(k.idle) - 1
	if last < 0 {
		return nil
	}
	s := k.idle[last]
	if d.purpose == forRecord { // which may lose its session, so the renewals keep the one that has answered last
		s = k.idle[0]
	}
	if d.purpose != forRenewal && d.began-s.idleSince > idleLimit { // a router may have forgotten it
		k.doubtedAt = d.began
	}
	isForOthers := d.purpose != forRenewal && k.isNeeded(len(k.waits)+1)
	isOnly := k.available() == 1
	wantsSecond := isOnly && (d.purpose == forRecord || isForOthers && d.purpose != forRepeat) // so the renewer needs no login
	if isForOthers && d.purpose == forWait || prefersNew && (k.isDoubted(s) || wantsSecond) {
		return nil
	}
	k.idle = without(k.idle, s)
	k.assign(s, d.purpose)
	return s
}

// available counts the sessions that are idle, or will be soon.
func (k *stock) available() int { return k.count - len(k.waits) - k.blocking }

func (k *stock) assign(s *session, p purpose) {
	if p == forWait {
		k.waits[s] = struct{}{}
	} else if p == forRecord && k.available() > 1 {
		s.mayBlock = true
		k.blocking++
	}
}

// add notes a new session, which replaces the doubted ones. A record leaves one of them, because it may lose its own.
func (k *stock) add(s *session, p purpose) {
	k.mutex.Lock()
	k.count++
	k.assign(s, p)
	k.closeAndUnlock(func(old *session) bool {
		return p != forWait && k.isDoubted(old) && (p != forRecord || len(k.idle) > 1) || k.isSurplus(old)
	})
}

// adopt keeps a new session for the next caller.
func (k *stock) adopt(s *session) {
	k.add(s, forCall)
	k.put(s)
}

// put takes a session back. What has broken one connection has probably broken the idle ones, too.
func (k *stock) put(s *session) {
	if s.isBroken {
		k.doubt()
	}
	k.mutex.Lock()
	delete(k.waits, s)
	if s.mayBlock {
		s.mayBlock = false
		k.blocking--
	}
	switch {
	case s.isBroken || s.isSpent:
		k.count--
		k.background.start(s.discard)
	case len(k.turns) > 0:
		k.turns[0] <- result[*session]{value: s}
		k.turns = k.turns[1:]
	case s.isBorrowed && len(k.idle) > 0:
		k.idle = append([]*session{s}, k.idle...)
	default:
		k.idle = append(k.idle, s)
	}
	k.closeAndUnlock(k.isSurplus)
}

func (k *stock) doubt() {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	k.doubtedAt = now()
}

func (k *stock) hasDoubtedWithin(period time.Duration) bool {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	return k.doubtedAt != 0 && now()-k.doubtedAt < period
}

func (k *stock) hasSessions() bool {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	return k.count > 0
}

// oldestIdle returns the idle session that is closed first, or nil. Another goroutine can take it at any time.
func (k *stock) oldestIdle() *session {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	if len(k.idle) == 0 {
		return nil
	}
	return k.idle[0]
}

// replaceIdle keeps a new session instead of the idle ones.
func (k *stock) replaceIdle(s *session) {
	k.mutex.Lock()
	k.count++
	k.closeAndUnlock(func(*session) bool { return true })
	k.put(s)
}

// queue returns a turn for the next session that comes back, and whether there is any that could.
func (k *stock) queue(p purpose) (t turn, hasAny bool) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	t = make(turn, 1)
	switch {
	case len(k.idle) > 0:
		t <- result[*session]{value: k.idle[0]}
		k.idle = k.idle[1:]
	case p == forRenewal:
		k.turns = append([]turn{t}, k.turns...)
	default:
		k.turns = append(k.turns, t)
	}
	return t, k.count > 0
}

// queueForRenewal returns the first turn. It passes over doubted sessions, which the renewal's login is to replace.
func (k *stock) queueForRenewal() turn {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	t := make(turn, 1)
	if last := len(k.idle) - 1; last >= 0 && !k.isDoubted(k.idle[last]) {
		t <- result[*session]{value: k.idle[last]}
		k.idle = k.idle[:last]
	} else {
		k.turns = append([]turn{t}, k.turns...)
	}
	return t
}

// endTurn closes a turn, which may have been served.
func (k *stock) endTurn(t turn) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	k.turns = without(k.turns, t)
	close(t)
}

// reclaimFromWaits asks a wait to give way if waits have all sessions.
func (k *stock) reclaimFromWaits() {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	if k.count == len(k.waits) {
		for s := range k.waits {
			s.reclaim()
			break
		}
	}
}

// refuse ends all turns with an error.
func (k *stock) refuse(err error) {
	k.mutex.Lock()
	defer k.mutex.Unlock()
	for ; len(k.turns) > 0; k.turns = k.turns[1:] {
		k.turns[0] <- result[*session]{err: err}
	}
}

// leave ends what tenures.Add(1) has begun.
func (k *stock) leave() {
	k.tenures.Add(-1)
	k.closeWhile(k.isSurplus)
}

// close ends the idle sessions that no tenure needs. If it is final, later ones are not kept either.
func (k *stock) close(isFinal bool) {
	k.mutex.Lock()
	k.isClosed = k.isClosed || isFinal
	k.closeAndUnlock(func(*session) bool { return !k.isNeeded(len(k.waits)) })
}

func (k *stock) closeWhile(condition func(*session) bool) {
	k.mutex.Lock()
	k.closeAndUnlock(condition)
}

// closeAndUnlock closes the oldest idle session as long as it meets the condition. A pool has its connections back at once.
func (k *stock) closeAndUnlock(condition func(*session) bool) {
	var borrowed []*session
	for ; len(k.idle) > 0 && condition(k.idle[0]); k.idle = k.idle[1:] {
		k.count--
		if k.idle[0].isBorrowed {
			borrowed = append(borrowed, k.idle[0])
		} else {
			k.background.start(k.idle[0].close)
		}
	}
	if len(k.idle) > 0 {
		k.sweeper.set(inASecond)
	}
	k.mutex.Unlock()
	for _, s := range borrowed {
		s.close()
	}
}

// isNeeded returns whether a single session is idle, and has to stay beside so many waits.
func (k *stock) isNeeded(waits int) bool {
	if len(k.idle) != 1 {
		return false
	}
	if s := k.idle[0]; s.isBorrowed && s.pgx == nil { // a wait could give way only by closing its connection
		waits = 0
	}
	return k.tenures.Load() > int64(waits)
}

func (k *stock) isDoubted(s *session) bool { return s.idleSince < k.doubtedAt }

func (k *stock) isSurplus(s *session) bool {
	return (s.isBorrowed || k.isClosed || len(k.idle)-spareIdle > k.calls || k.isScarce()) && !k.isNeeded(len(k.waits))
}

func (k *stock) hasRested(s *session) bool {
	rest := now() - s.idleSince
	return rest > idleLimit && !k.isNeeded(len(k.waits)) || rest > restLimit && k.tenures.Load() == 0
}
