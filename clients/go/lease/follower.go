package lease

import (
	"context"
	"sync"
)

// A follower notices when a pool from which the library only borrows gets another role. Without it, new leases would
// use the connection that is kept for an earlier lease, and the transactions of the new role could not fence them.
//
// Invariant: the connections that it lets the links keep leave at least one of the pool to the work.
type follower struct {
	leases *Leases

	mutex       sync.Mutex
	seen        turnover
	looked      chan struct{}  // closed at the end of the last look
	awaitsUntil instant        // callers wait for that look
	retired     []*connections // of earlier roles
}

func newFollower(leases *Leases) *follower {
	f := &follower{leases: leases, looked: make(chan struct{})}
	close(f.looked)
	return f
}

// follow looks at the pool if that has opened or closed a connection. It does not wait for a full pool.
func (f *follower) follow(ctx context.Context) {
	pool := f.leases.source.borrow.usage()
	f.mutex.Lock()
	if isClosed(f.looked) && pool.turnover != f.seen {
		f.beginLook(pool)
	}
	looked, until := f.looked, f.awaitsUntil
	f.mutex.Unlock()
	if ctx.Err() == nil {
		sleep(looked, until)
	}
}

func (f *follower) beginLook(pool usage) {
	c := f.leases.connections()
	if !c.hasSessions() { // the next call borrows anyway, and only has to read its role
		f.seen = pool.turnover
		c.source.known.Store(nil)
		c.first.Store(nil)
		return
	}
	if !f.hasRoomForRole(pool) {
		return
	}
	f.looked, f.awaitsUntil = make(chan struct{}), 0
	if !pool.isFull() {
		f.awaitsUntil = now() + switchLimit
	}
	go f.look(c, f.looked)
}

// hasRoomForRole returns whether the pool has a connection for each role, for a new one, and for the work.
func (f *follower) hasRoomForRole(pool usage) bool {
	var keeping []*connections
	for _, c := range f.retired {
		if c.hasSessions() {
			keeping = append(keeping, c)
		}
	}
	f.retired = keeping
	roles := len(keeping) + 1
	return roles+1 < pool.size
}

func (f *follower) look(c *connections, done chan struct{}) {
	defer close(done)
	role := c.source.roleOfPool()
	first := c.first.Load()
	isNew := role != "" && first != nil && role != first.Role
	if isNew {
		f.leases.followRole()
	}
	seen := c.source.borrow.usage().turnover
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.seen = seen
	if isNew {
		f.retired = append(f.retired, c)
	}
}

// roleOfPool returns the role of a borrowed connection, or "" after any error.
func (s *source) roleOfPool() string {
	ctx, cancel := context.WithTimeout(context.Background(), tryLimit)
	defer cancel()
	borrowed, err := s.lend(ctx)
	if err != nil {
		return ""
	}
	defer borrowed.end()
	if borrowed.identify(ctx, tryLimit) != nil {
		return ""
	}
	return borrowed.server.Role
}
