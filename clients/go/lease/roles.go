package lease

import (
	"context"
	"slices"
	"sync"
	"time"
)

// A roleWatcher notices when the application's pool switches to another role, and gives new calls new components.
// Without it, a new lease could use a connection of the old role, and the pool's transactions could not fence it.
//
// Callers run watch in their own goroutines before they acquire. It starts one background check at a time.
type roleWatcher struct {
	leases *Leases
	source *source

	mutex   sync.Mutex // It guards the fields below, and is never held while the library waits for the server.
	seen    turnover   // This is the pool's turnover at the end of the last check.
	check   *backgroundCheck
	role    string         // With a Fallback, this is the latest role, or "" before the first connection.
	retired []*connections // Without a Fallback, these are the connections of earlier roles that still have leases.
}

// watch checks the pool's role if the pool has opened or closed a connection, and waits briefly for the result.
func (w *roleWatcher) watch(ctx context.Context) {
	pool := w.source.pool.stats()
	w.mutex.Lock()
	switch {
	case w.check.isRunning():
	case w.source.policy != nil:
		w.checkFallback(ctx, pool)
	case pool.turnover != w.seen:
		w.checkOnlySource(pool)
	}
	check := w.check
	w.mutex.Unlock()
	check.await(ctx)
}

// checkFallback reads the role of a Fallback together with its connection limit, which it also refreshes when it is
// outdated. A pool with a checkout hook is left alone, unless the library borrows from it anyway.
func (w *roleWatcher) checkFallback(ctx context.Context, pool poolStats) {
	p := w.source.policy
	mayBorrow := !w.source.pool.hasHook || w.source.prefersPool()
	isBlocked := mayBorrow && pool.isFull()
	if pool.turnover == w.seen && (w.role == "" || isBlocked || p.ageOfLimit() <= limitMaxAge) {
		return
	}
	var timeout time.Duration
	if !isBlocked {
		timeout = roleCheckTimeout
	} else if w.role == "" { // The pool may only look full because it is still connecting.
		timeout = fullPoolCheckTimeout
	}
	w.start(timeout, func() {
		if !mayBorrow {
			w.checkOwnConnection()
		} else if role := w.roleOfPool(context.WithoutCancel(ctx)); role != "" { // A hook that a wrapper hides may need the caller's values.
			w.noteRole(role)
		}
		p.checkedAt.Store(int64(now()))
	})
}

// checkOnlySource reads the role of a pool that the library can only borrow from. Each role with leases keeps one of
// its connections, so the library follows a new role only if that leaves a connection for the application.
func (w *roleWatcher) checkOnlySource(pool poolStats) {
	c := w.leases.connections()
	if !c.hasSessions() { // The next call borrows anyway, and only has to read its role.
		w.seen = pool.turnover
		w.source.known.Store(nil)
		c.first.Store(nil)
		return
	}
	w.retired = slices.DeleteFunc(w.retired, func(old *connections) bool { return !old.hasSessions() })
	if roles := len(w.retired) + 2; roles >= pool.size { // The two are the present role and a new one.
		return
	}
	timeout := roleCheckTimeout
	if pool.isFull() {
		timeout = 0
	}
	w.start(timeout, func() {
		if role, first := w.roleOfPool(context.Background()), c.first.Load(); role != "" && first != nil && role != first.role {
			w.leases.switchRole()
			w.mutex.Lock()
			defer w.mutex.Unlock()
			w.retired = append(w.retired, c)
		}
	})
}

// start runs a check in the background. The caller must hold the mutex.
func (w *roleWatcher) start(timeout time.Duration, check func()) {
	w.check = startCheck(timeout, func() {
		check()
		seen := w.source.pool.stats().turnover
		w.mutex.Lock()
		defer w.mutex.Unlock()
		w.seen = seen
	})
}

// roleOfPool borrows a connection and returns its role, or "" after any error.
func (w *roleWatcher) roleOfPool(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	s, err := w.source.borrow(ctx)
	if err != nil {
		return ""
	}
	defer s.end()
	if w.examine(context.Background(), s) != nil {
		return ""
	}
	return s.server.role
}

// checkOwnConnection learns the role without touching the pool. It relies on the connector to connect as the pool does.
func (w *roleWatcher) checkOwnConnection() {
	s, err := w.source.connect(connectTimeout)
	if err != nil {
		return
	}
	w.noteRole(s.server.role)
	if c := w.leases.connections(); c.hasSessions() || w.source.prefersPool() {
		s.close()
	} else {
		c.adopt(s)
	}
}

// examine reads the role of a session and, with a Fallback, the connection limit. That also shows whether a pooler,
// which accepts every client, has a server connection for this one.
func (w *roleWatcher) examine(ctx context.Context, s *session) error {
	if err := s.identify(ctx, statementTimeout); err != nil || w.source.policy == nil {
		return err
	}
	if err := w.source.policy.count(ctx, s); err != nil {
		return err
	}
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if w.role == "" {
		w.role = s.server.role
	}
	return nil
}

// noteRole switches to the role if it is new, and reports whether it was.
func (w *roleWatcher) noteRole(role string) bool {
	w.mutex.Lock()
	isNew := role != w.role
	w.role = role
	w.mutex.Unlock()
	if isNew {
		w.leases.switchRole()
	}
	return isNew
}
