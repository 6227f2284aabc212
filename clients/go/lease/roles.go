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

	mutex           sync.Mutex
	seen            turnover
	backgroundCheck backgroundCheck
	retired         []*connections // of earlier roles
}

// follow looks at the pool if that has opened or closed a connection. It does not wait for a full pool.
func (f *follower) follow(ctx context.Context) {
	pool := f.leases.source.pool.stats()
	f.mutex.Lock()
	if !f.backgroundCheck.isRunning() && pool.turnover != f.seen {
		f.beginLook(pool)
	}
	backgroundCheck := f.backgroundCheck
	f.mutex.Unlock()
	backgroundCheck.await(ctx)
}

func (f *follower) beginLook(pool poolStats) {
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
	timeout := fallbackTimeout
	if pool.isFull() {
		timeout = 0
	}
	f.backgroundCheck = startCheck(timeout, func() { f.compareRoles(c) })
}

// hasRoomForRole returns whether the pool has a connection for each role, for a new one, and for the work.
func (f *follower) hasRoomForRole(pool poolStats) bool {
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
		f.leases.switchRole()
	}
	seen := c.source.pool.stats().turnover
	f.mutex.Lock()
	defer f.mutex.Unlock()
	f.seen = seen
	if isNew {
		f.retired = append(f.retired, c)
	}
}

// roleOfPool returns the role of a borrowed connection, or "" after any error.
func (s *source) roleOfPool() string {
	ctx, cancel := context.WithTimeout(context.Background(), statementTimeout)
	defer cancel()
	borrowed, err := s.borrow(ctx)
	if err != nil {
		return ""
	}
	defer borrowed.end()
	if borrowed.identify(ctx, statementTimeout) != nil {
		return ""
	}
	return borrowed.server.Role
}
