package lease

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"
)

const (
	switchLimit = time.Second // for a login or a loan, before the other one is tried
	scarceTime  = time.Minute
	recountTime = 10 * time.Second // until the connections under a CONNECTION LIMIT are counted again
	refusalTime = 5 * time.Second  // until the next login, while connections are scarce
	noLimit     = math.MaxInt
)

// A fallback is the application's pool beside the library's own connections. It tells when connections are scarce, so
// that an own one could take the place of one of the pool. It also notices when the pool gets another role.
//
// Invariant: a pool with a checkout hook is left alone unless no connection slot is left, or connecting fails or is slow.
// The hook may depend on a value in the context of a request, and panic or discard the pool's connections without it.
type fallback struct {
	leases *Leases
	source *source

	mutex       sync.Mutex
	role        string  // "" before the first connection
	limit       int     // the lowest CONNECTION LIMIT of the role and the database
	isTight     bool    // see judge
	readAt      instant // of the limit
	openAtCount int     // connections of the pool at that time
	scarceUntil instant
	seen        turnover // after the last look
	look        look
}

func newFallback(leases *Leases) *fallback {
	f := &fallback{leases: leases, source: leases.source, limit: noLimit}
	f.seen.opened = -1 // so the first call starts a look, which reads the limit
	return f
}

// follow reads the role and the limit again if the pool has opened or closed a connection. It does not wait for a full pool.
func (f *fallback) follow(ctx context.Context) {
	pool, mayBorrow := f.source.borrow.usage(), !f.source.borrow.hasHook || f.isScarce()
	isBlocked := mayBorrow && pool.isFull()
	f.mutex.Lock()
	isOutdated := f.role != "" && now()-f.readAt > scarceTime && !isBlocked
	if !f.look.isRunning() && (pool.turnover != f.seen || isOutdated) {
		var timeout time.Duration
		if !isBlocked {
			timeout = switchLimit
		} else if f.role == "" { // the pool may be logging in, under a limit
			timeout = switchLimit / 10
		}
		f.look = startLook(timeout, func() {
			if mayBorrow {
				f.lookAtPool(detached{ctx})
			} else {
				f.lookAtNewConnection()
			}
			f.noteLook()
		})
	}
	look := f.look
	f.mutex.Unlock()
	look.await(ctx)
}

// lookAtPool checks out with the values of the caller's context, for hooks that a wrapper of the pool hides.
func (f *fallback) lookAtPool(caller context.Context) {
	ctx, cancel := context.WithTimeout(caller, tryLimit)
	defer cancel()
	s, err := f.source.lend(ctx)
	if err != nil {
		return
	}
	defer s.end()
	if f.examine(context.Background(), s) == nil {
		f.noteRole(s.server.Role)
	}
}

// lookAtNewConnection relies on the connector to connect as the pool does.
func (f *fallback) lookAtNewConnection() {
	s, err := f.source.logIn(tryLimit)
	if err != nil {
		return
	}
	f.noteRole(s.server.Role)
	if c := f.leases.connections(); c.hasSessions() || f.isScarce() {
		s.close()
	} else {
		c.adopt(s)
	}
}

func (f *fallback) noteLook() {
	seen := f.source.borrow.usage().turnover
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.seen, f.readAt = seen, now()
}

// examine reads the role and the limit. That also shows whether a pooler, which accepts each login, has a session for it.
func (f *fallback) examine(ctx context.Context, s *session) error {
	if err := s.identify(ctx, tryLimit); err != nil {
		return err
	}
	if err := f.count(ctx, s); err != nil {
		return err
	}
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if f.role == "" {
		f.role = s.server.Role
	}
	return nil
}

// count reads the limit, and counts the connections of all processes to decide whether it is tight.
func (f *fallback) count(ctx context.Context, s *session) error {
	pool := f.source.borrow.usage()
	limit, err := askCatalog(ctx, s, findLimit, noLimit)
	isTight := false
	if err == nil && limit != noLimit {
		isTight, err = f.judge(ctx, s, limit, pool)
	}
	if err != nil {
		return err
	}
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.limit, f.isTight, f.readAt, f.openAtCount = limit, isTight, now(), pool.open
	return nil
}

// judge returns whether less than half of the limit would be free with the pool fully connected. Beside a pool with a
// checkout hook, a single free slot is enough.
func (f *fallback) judge(ctx context.Context, s *session, limit int, pool usage) (isTight bool, err error) {
	findSpare, isTooLarge := findSpareBelowHalf, pool.size > limit/2
	needed := pool.size - pool.open
	if f.source.borrow.hasHook {
		findSpare, isTooLarge, needed = findFreeLogins, pool.size >= limit, needed+1
	}
	if isTooLarge { // even if the server does not have the pool's connections yet, or any more
		return true, nil
	}
	if !s.isBorrowed { // so the result does not depend on which kind of connection counts
		needed--
	}
	spare, err := askCatalog(ctx, s, findSpare, -limit)
	return spare < needed, err
}

// askCatalog returns a number, or the default if it is NULL or the role lacks the privilege to read the catalog.
func askCatalog(ctx context.Context, s *session, text string, byDefault int) (int, error) {
	answer, err := s.ask(ctx, tryLimit, query(text))
	if err != nil && !hasState(err, "42501") {
		return 0, err
	}
	if answer == "" {
		return byDefault, nil
	}
	return strconv.Atoi(answer)
}

// needsRecount also returns true if the pool has grown, because those of other processes have then probably grown, too.
func (f *fallback) needsRecount() bool {
	open := f.source.borrow.usage().open
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return f.limit != noLimit && (now()-f.readAt > recountTime || open > f.openAtCount)
}

// noteRole returns whether the role is another one than before.
func (f *fallback) noteRole(role string) bool {
	f.mutex.Lock()
	isNew := role != f.role
	f.role = role
	f.mutex.Unlock()
	if isNew {
		f.leases.followRole()
	}
	return isNew
}

// noteRescue follows a loan that has replaced a failed or slow login.
func (f *fallback) noteRescue() {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.scarceUntil = now() + scarceTime
}

// isScarce returns whether the pool comes first. The only connection of a pool is left to the work.
func (f *fallback) isScarce() bool {
	f.mutex.Lock()
	isScarce := f.isTight || now() < f.scarceUntil
	f.mutex.Unlock()
	return isScarce && f.source.mayFallBack() && f.source.borrow.usage().size > 1
}

func (f *fallback) hasTightLimit() bool {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return f.isTight
}

// hasGenerousLimit returns whether there is a CONNECTION LIMIT, and it is not tight.
func (f *fallback) hasGenerousLimit() bool {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return f.limit != noLimit && !f.isTight
}

// recoverFromHook turns a panic of the pool's checkout hook into an error. The application cannot recover from it,
// because it happens in a goroutine of the library.
func (f *fallback) recoverFromHook(err *error) {
	if cause := recover(); cause != nil {
		f.source.borrow.hasPanicked.Store(true)
		f.leases.log.say(fmt.Sprintf("leases no longer borrow from the pool, because its checkout hook panicked: %v", cause))
		*err = errNoConnection
	}
}

// divideLimit returns the pool's share of the CONNECTION LIMIT, and the room beside it. A pool without a size gets half
// of the limit. There is no room while logins fail.
func (f *fallback) divideLimit() (share, room int) {
	share = f.source.borrow.usage().size
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if now() < f.scarceUntil {
		return share, 0
	}
	if share == noLimit {
		share = f.limit / 2
	}
	return share, f.limit - share
}

// leavesNoRoom returns whether the pool is full, and needs the whole limit for that.
func (f *fallback) leavesNoRoom() bool {
	pool := f.source.borrow.usage()
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return pool.isFull() && f.limit <= pool.size && now()-f.readAt <= scarceTime
}
