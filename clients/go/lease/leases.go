// Package lease takes leases of the PostgreSQL extension "lease". It renews a lease while the work runs,
// and ends the context of the work before the lease expires. Thousands of leases share a few connections.
//
// The package uses pgx or lib/pq through database/sql, and imports neither.
package lease

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"log"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Leases takes leases in one database. All goroutines of a process should use the same one.
type Leases struct {
	log      logger
	sessions *sessions
	clock    *clock
	renewer  *renewer
	calls    *calls
	waits    *waits

	releases atomic.Int64   // in the background
	busy     sync.WaitGroup // calls of Run, and releases in the background
	mutex    sync.Mutex     // for isClosed
	isClosed bool
}

// Open has the arguments of sql.Open, for pgx or lib/pq. It does not connect yet.
func Open(driver, dsn string) (*Leases, error) { return OpenWith(driver, dsn) }

// OpenWith is Open with settings.
func OpenWith(driver, dsn string, settings ...Setting) (*Leases, error) {
	source, err := sourceOfDSN(driver, dsn)
	if err != nil {
		return nil, err
	}
	return newLeases(source, settings)
}

// OpenConnector asks the connector for each new connection, so a password may change. The connector of a pgxpool
// (stdlib.GetPoolConnector) is used as OpenDB uses a pool. The library never closes the connector.
func OpenConnector(connector driver.Connector, settings ...Setting) (*Leases, error) {
	if connector == nil {
		return nil, errors.New("the connector for leases must not be nil")
	}
	return newLeases(sourceOfConnector(connector), settings)
}

// OpenDB uses the application's pool, and never closes it. For a pgxpool, pass stdlib.OpenDBFromPool(pool).
//
// Tries and releases borrow a connection for one statement. The renewals keep one while a lease is held, so the pool
// needs at least two. See also Waits.
func OpenDB(pool *sql.DB, settings ...Setting) (*Leases, error) {
	if pool == nil || pool.Stats().MaxOpenConnections == 1 {
		return nil, errors.New("leases need a pool of at least two connections, because the renewals keep one")
	}
	return newLeases(sourceOfPool(pool), settings)
}

func newLeases(source *source, settings []Setting) (*Leases, error) {
	config := config{connections: 4, waits: source.defaultWaits(), log: func(message string) { log.Print(message) }}
	for _, set := range settings {
		set(&config)
	}
	if err := config.check(); err != nil {
		return nil, err
	}
	sessions := newSessions(source, config.connections)
	calls := &calls{sessions: sessions, slots: make(chan struct{}, config.connections)}
	return &Leases{log: logger{write: config.log}, sessions: sessions, calls: calls,
		clock: newClock(), renewer: newRenewer(sessions), waits: newWaits(calls, config.waits)}, nil
}

// Run takes the lease, calls work, and releases the lease. The lease expires after the ttl if this process
// dies. The ttl is at least one second. The end of ctx ends the wait and the work.
//
// The context of the work ends when the lease is lost. Its Err reads the clock, so call it before each step
// that cannot be undone. Contexts that are derived from it learn of the loss by Done only.
//
// Run returns the error of the work. It returns an ErrLost if the lease was lost and the work returned nil
// or ended because of its context. If the loss reached the work as a refused fence or a closed connection, the ErrLost
// wraps that error. If the work did not run, Run returns an ErrNotAcquired, ErrClosed, or the error of ctx or of the driver.
func (l *Leases) Run(ctx context.Context, name string, ttl time.Duration, work func(context.Context, *Lease) error, settings ...Option) error {
	lease := newLease(l, name, ttl, settings)
	if err := lease.options.check(); err != nil {
		return err
	}
	working := lease.newContext(ctx)
	defer lease.cancel(nil)
	if !l.admit(lease) {
		return ErrClosed
	}
	defer l.busy.Done()
	defer l.clock.remove(lease)
	if err := lease.acquire(working); err != nil {
		if ctx.Err() == nil && errors.Is(lease.Err(), ErrClosed) {
			return ErrClosed
		}
		return err
	}
	return lease.hold(ctx, working, work)
}

func (l *Leases) admit(lease *Lease) bool {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if !l.isClosed {
		l.busy.Add(1)
		l.clock.add(lease)
	}
	return !l.isClosed
}

// Close waits at most 5 seconds for releases in the background, and closes the idle connections.
// Running work goes on, and a later Run connects again. Shutdown ends both.
func (l *Leases) Close() {
	for until := now() + releaseLimit; l.releases.Load() > 0 && now() < until; {
		time.Sleep(10 * time.Millisecond)
	}
	for _, idle := range l.sessions.takeAllIdle() {
		idle.close()
	}
}

// Shutdown ends all waits and later calls of Run with ErrClosed, and tells each work that its lease is lost.
// A lease is still renewed until its work returns, and is then released.
//
// Shutdown waits for these releases, and closes the connections. If ctx ends before, Shutdown returns its error,
// and the rest happens in the background.
func (l *Leases) Shutdown(ctx context.Context) error {
	l.mutex.Lock()
	l.isClosed = true
	l.mutex.Unlock()
	for _, lease := range l.clock.all() {
		lease.shutDown()
	}
	done := make(chan struct{})
	go func() {
		l.busy.Wait()
		l.sessions.keepNone.Store(true)
		l.Close()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// ReleaseAll releases all leases of an owner, and returns their names. It is for a process that has died:
// it does not stop the work of that owner. It fails after 10 seconds, and may then have released the leases.
// It leaves out leases of roles whose privileges the caller lacks, and needs version 1.1 of the extension.
func (l *Leases) ReleaseAll(ctx context.Context, owner string) ([]string, error) {
	if strings.ContainsRune(owner, 0) {
		return nil, errors.New("the owner of a lease must not contain a zero byte")
	}
	asking, cancel := context.WithTimeout(ctx, tryLimit)
	defer cancel()
	var names []string
	// The statement can wait for a fence, so it does not occupy one of the connections for calls.
	err := l.sessions.with(asking, usualTimes, func(s *session) error {
		answer, err := s.ask(asking, never, releaseAllStatement(owner))
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(answer), &names)
	})
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return names, err
}
