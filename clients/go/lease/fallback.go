package lease

import (
	"context"
	"math"
	"strconv"
	"sync"
	"time"
)

const (
	switchLimit = time.Second // for a login or a loan, before the other one is tried
	scarceTime  = time.Minute
	refusalTime = 5 * time.Second // until the next login, while connections are scarce
	noLimit     = math.MaxInt
)

// A fallback is the application's pool beside the library's own connections. It tells when connections are scarce, so
// that an own one could take the place of one of the pool. It also notices when the pool gets another role.
type fallback struct {
	source    *source
	onNewRole func()

	mutex       sync.Mutex
	role        string  // "" before the first connection
	limit       int     // the lowest CONNECTION LIMIT of the role and the database
	readAt      instant // of the limit
	scarceUntil instant
	seen        turnover      // after the last look
	looked      chan struct{} // closed at the end of the last look
	awaitsUntil instant       // callers wait for that look
}

func newFallback(source *source, onNewRole func()) *fallback {
	f := &fallback{source: source, onNewRole: onNewRole, limit: noLimit, looked: make(chan struct{})}
	f.seen.opened = -1 // so the first connection is a loan, which reads the limit
	close(f.looked)
	return f
}

// follow looks at a connection of the pool if the pool has opened or closed one. It does not wait for a full pool.
func (f *fallback) follow(ctx context.Context) {
	pool := f.source.borrow.usage()
	f.mutex.Lock()
	isOutdated := f.role != "" && now()-f.readAt > scarceTime && !pool.isFull()
	if isClosed(f.looked) && (pool.turnover != f.seen || isOutdated) {
		f.looked, f.awaitsUntil = make(chan struct{}), 0
		if !pool.isFull() {
			f.awaitsUntil = now() + switchLimit
		} else if f.role == "" { // the pool may be logging in, under a limit
			f.awaitsUntil = now() + switchLimit/10
		}
		go f.look(f.looked)
	}
	looked, until := f.looked, f.awaitsUntil
	f.mutex.Unlock()
	if !isClosed(looked) && ctx.Err() == nil {
		sleep(looked, until)
	}
}

func (f *fallback) look(done chan struct{}) {
	defer close(done)
	ctx, cancel := context.WithTimeout(context.Background(), tryLimit)
	defer cancel()
	if s, err := f.source.lend(ctx); err == nil {
		if f.examine(ctx, s) == nil {
			f.noteRole(s.server.Role)
		}
		s.end()
	}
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
	answer, err := s.ask(ctx, tryLimit, query(findLimit))
	if err != nil && !hasState(err, "42501") { // a role may lack the right to read the catalogs
		return err
	}
	limit, err := strconv.Atoi(answer)
	if err != nil {
		limit = noLimit
	}
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.limit, f.readAt = limit, now()
	if f.role == "" {
		f.role = s.server.Role
	}
	return nil
}

// noteRole returns whether the role is another one than before.
func (f *fallback) noteRole(role string) bool {
	f.mutex.Lock()
	isNew := role != f.role
	f.role = role
	f.mutex.Unlock()
	if isNew {
		f.onNewRole()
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
	isScarce := f.limit != noLimit || now() < f.scarceUntil
	f.mutex.Unlock()
	return isScarce && f.source.borrow.usage().size > 1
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
