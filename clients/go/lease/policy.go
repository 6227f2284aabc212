package lease

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"
)

const noLimit = math.MaxInt

// A fallback is the application's pool beside the library's own connections. It tells when connections are scarce, so
// that an own one could take the place of one of the pool. It also notices when the pool gets another role.
//
// Invariant: a pool with a checkout hook is left alone unless no connection slot is left, or connecting fails or is slow.
// The hook may depend on a value in the context of a request, and panic or discard the pool's connections without it.
type policy struct {
	leases *Leases
	source *source

	mutex           sync.Mutex
	role            string  // "" before the first connection
	limit           int     // the lowest CONNECTION LIMIT of the role and the database
	isTight         bool    // see judge
	readAt          instant // of the limit
	openAtCount     int     // connections of the pool at that time
	borrowUntil     instant
	seen            turnover // after the last look
	backgroundCheck backgroundCheck
}

func newPolicy(leases *Leases) *policy {
	f := &policy{leases: leases, source: leases.source, limit: noLimit}
	f.seen.opened = -1 // so the first call starts a look, which reads the limit
	return f
}

// follow reads the role and the limit again if the pool has opened or closed a connection. It does not wait for a full pool.
func (f *policy) follow(ctx context.Context) {
	pool, mayBorrow := f.source.pool.stats(), !f.source.pool.hasHook || f.prefersPool()
	isBlocked := mayBorrow && pool.isFull()
	f.mutex.Lock()
	isOutdated := f.role != "" && now()-f.readAt > limitCheckInterval && !isBlocked
	if !f.backgroundCheck.isRunning() && (pool.turnover != f.seen || isOutdated) {
		var timeout time.Duration
		if !isBlocked {
			timeout = fallbackTimeout
		} else if f.role == "" { // the pool may be logging in, under a limit
			timeout = fallbackTimeout / 10
		}
		f.backgroundCheck = startCheck(timeout, func() {
			if mayBorrow {
				f.lookAtPool(detached{ctx})
			} else {
				f.lookAtNewConnection()
			}
			f.noteLook()
		})
	}
	backgroundCheck := f.backgroundCheck
	f.mutex.Unlock()
	backgroundCheck.await(ctx)
}

// lookAtPool checks out with the values of the caller's context, for hooks that a wrapper of the pool hides.
func (f *policy) lookAtPool(caller context.Context) {
	ctx, cancel := context.WithTimeout(caller, statementTimeout)
	defer cancel()
	s, err := f.source.borrow(ctx)
	if err != nil {
		return
	}
	defer s.end()
	if f.examine(context.Background(), s) == nil {
		f.noteRole(s.server.Role)
	}
}

// lookAtNewConnection relies on the connector to connect as the pool does.
func (f *policy) lookAtNewConnection() {
	s, err := f.source.connect(connectTimeout)
	if err != nil {
		return
	}
	f.noteRole(s.server.Role)
	if c := f.leases.connections(); c.hasSessions() || f.prefersPool() {
		s.close()
	} else {
		c.adopt(s)
	}
}

func (f *policy) noteLook() {
	seen := f.source.pool.stats().turnover
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.seen, f.readAt = seen, now()
}

// examine reads the role and the limit. That also shows whether a pooler, which accepts each login, has a session for it.
func (f *policy) examine(ctx context.Context, s *session) error {
	if err := s.identify(ctx, statementTimeout); err != nil {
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
func (f *policy) count(ctx context.Context, s *session) error {
	pool := f.source.pool.stats()
	limit, err := queryCatalog(ctx, s, findLimit, noLimit)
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
func (f *policy) judge(ctx context.Context, s *session, limit int, pool poolStats) (isTight bool, err error) {
	findSpare, isTooLarge := findSpareBelowHalf, pool.size > limit/2
	needed := pool.size - pool.open
	if f.source.pool.hasHook {
		findSpare, isTooLarge, needed = findFreeSlots, pool.size >= limit, needed+1
	}
	if isTooLarge { // even if the server does not have the pool's connections yet, or any more
		return true, nil
	}
	if !s.isBorrowed { // so the result does not depend on which kind of connection counts
		needed--
	}
	spare, err := queryCatalog(ctx, s, findSpare, -limit)
	return spare < needed, err
}

// askCatalog returns a number, or the default if it is NULL or the role lacks the privilege to read the catalog.
func queryCatalog(ctx context.Context, s *session, text string, byDefault int) (int, error) {
	response, err := s.execute(ctx, statementTimeout, query(text))
	if err != nil && !hasState(err, "42501") {
		return 0, err
	}
	if response == "" {
		return byDefault, nil
	}
	return strconv.Atoi(response)
}

// needsRecount also returns true if the pool has grown, because those of other processes have then probably grown, too.
func (f *policy) needsRecount() bool {
	open := f.source.pool.stats().open
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return f.limit != noLimit && (now()-f.readAt > recountInterval || open > f.openAtCount)
}

// noteRole returns whether the role is another one than before.
func (f *policy) noteRole(role string) bool {
	f.mutex.Lock()
	isNew := role != f.role
	f.role = role
	f.mutex.Unlock()
	if isNew {
		f.leases.switchRole()
	}
	return isNew
}

// noteRescue follows a loan that has replaced a failed or slow login.
func (f *policy) noteConnectFailure() {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.borrowUntil = now() + connectFailureWindow
}

// isScarce returns whether the pool comes first. The only connection of a pool is left to the work.
func (f *policy) prefersPool() bool {
	f.mutex.Lock()
	prefersPool := f.isTight || now() < f.borrowUntil
	f.mutex.Unlock()
	return prefersPool && f.source.mayFallBack() && f.source.pool.stats().size > 1
}

func (f *policy) hasTightLimit() bool {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return f.isTight
}

// hasGenerousLimit returns whether there is a CONNECTION LIMIT, and it is not tight.
func (f *policy) hasGenerousLimit() bool {
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return f.limit != noLimit && !f.isTight
}

// recoverFromHook turns a panic of the pool's checkout hook into an error. The application cannot recover from it,
// because it happens in a goroutine of the library.
func (f *policy) recoverFromHook(err *error) {
	if cause := recover(); cause != nil {
		f.source.pool.hasPanicked.Store(true)
		f.leases.log.warn(fmt.Sprintf("leases no longer borrow from the pool, because its checkout hook panicked: %v", cause))
		*err = errNoConnection
	}
}

// divideLimit returns the pool's share of the CONNECTION LIMIT, and the room beside it. A pool without a size gets half
// of the limit. There is no room while logins fail.
func (f *policy) divideLimit() (share, spare int) {
	share = f.source.pool.stats().size
	f.mutex.Lock()
	defer f.mutex.Unlock()
	if now() < f.borrowUntil {
		return share, 0
	}
	if share == noLimit {
		share = f.limit / 2
	}
	return share, f.limit - share
}

// leavesNoRoom returns whether the pool is full, and needs the whole limit for that.
func (f *policy) leavesNoRoom() bool {
	pool := f.source.pool.stats()
	f.mutex.Lock()
	defer f.mutex.Unlock()
	return pool.isFull() && f.limit <= pool.size && now()-f.readAt <= limitCheckInterval
}
