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

	mutex   sync.Mutex
	seen    turnover
	look    look
	retired []*connections // of earlier roles
}

// follow looks at the pool if that has opened or closed a connection. It does not wait for a full pool.
func (f *follower) follow(ctx context.Context) {
	pool := f.leases.source.borrow.usage()
	f.mutex.Lock()
	if !f.look.isRunning() && pool.turnover != f.seen {
		f.beginLook(pool)
	}
	look := f.look
	f.mutex.Unlock()
	look.await(ctx)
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
	timeout := switchLimit
	if pool.isFull() {
		timeout = 0
	}
	f.look = startLook(timeout, func() { f.compareRoles(c) })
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

func (f *follower) compareRoles(c *connections) {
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
