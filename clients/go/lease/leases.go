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
	log        *logger
	events     *events // or nil
	clock      *clock
	source     *source
	calls      int                        // the setting Connections
	components atomic.Pointer[components] // for new calls
	waits      *waits
	background tasks // that Close waits for

	deferredAtFence sync.Map // for each lease whose release awaits its fenced transaction, the instant of that release

	busy     sync.WaitGroup // tenures, and releases in the background
	mutex    sync.Mutex     // for a change of isClosed
	isClosed atomic.Bool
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

// OpenConnector asks the connector for each new connection, so a password may change. The library never closes it.
// For a pgxpool, pass stdlib.GetConnector with the pool's Config. stdlib.GetPoolConnector borrows, as OpenDB does.
func OpenConnector(connector driver.Connector, settings ...Setting) (*Leases, error) {
	if connector == nil {
		return nil, errors.New("the connector for leases must not be nil")
	}
	return newLeases(sourceOfConnector(connector), settings)
}

// OpenDB borrows from the application's pool, and never closes it. It keeps one connection while a lease is held or
// awaited, so the pool needs at least two. See also Waits. A call fails if the pool has no connection for 10 seconds,
// as when all its users take leases inside their transactions. The other ways to open do not have that limit.
func OpenDB(pool *sql.DB, settings ...Setting) (*Leases, error) {
	if pool == nil || pool.Stats().MaxOpenConnections == 1 {
		return nil, errors.New("leases need a pool of at least two connections, because the renewals keep one")
	}
	return newLeases(&source{pool: originOfPool(pool), connectTimeout: connectTimeout}, settings)
}

func newLeases(source *source, settings []Setting) (*Leases, error) {
	config := config{connections: 4, waits: source.defaultWaits(), log: func(message string) { log.Print(message) }}
	for _, set := range settings {
		set(&config)
	}
	if err := config.check(); err != nil {
		return nil, err
	}
	l := &Leases{clock: newClock(), source: source, calls: config.connections, waits: newWaits(config, source.own != nil)}
	var seen turnover
	if config.fallback != nil && source.pool == nil {
		source.pool, source.policy = originOfPool(config.fallback), &policy{leases: l, source: source, limit: unlimited}
		seen.opened = -1 // No pool has this turnover, so the first call starts a check, which reads the limit.
	}
	if source.pool != nil {
		source.watcher = &roleWatcher{leases: l, source: source, seen: seen}
	}
	l.log = newLogger(config.log, &l.background)
	l.events = newEvents(config.onEvent, l.log, &l.background)
	l.components.Store(l.newComponents())
	return l, nil
}

// Run takes the lease, calls work, and releases the lease. The lease expires after the ttl if this process
// dies. The ttl is at least one second. The end of ctx ends the wait and the work. If the server is unresponsive at
// that moment, Run does not wait for it, and a late grant is released in the background.
//
// The context of the work ends when the lease is lost. Its Err reads the clock, so call it before each step
// that cannot be undone. Contexts that are derived from it learn of the loss by Done only.
//
// Run returns the error of the work. It returns an ErrLost if the lease was lost and the work returned nil
// or ended because of its context. If the loss reached the work as a refused fence or a closed connection, the ErrLost
// wraps that error. If the work did not run, Run returns an ErrNotAcquired, ErrClosed, or the error of ctx or of the driver.
func (l *Leases) Run(ctx context.Context, name string, ttl time.Duration, work func(context.Context, *Lease) error, settings ...Option) error {
	lease := newLease(ctx, l, name, ttl, settings)
	if err := l.begin(ctx, lease.ctx.Context, lease); err != nil {
		return err
	}
	defer l.unregister(lease)
	return lease.hold(ctx, work)
}

// Acquire takes a lease that spans calls, as between the start and stop hooks of a framework. It waits without limit,
// unless it has the option Wait. ctx ends only the wait. The errors are those of a Run whose work did not run.
//
// The library renews the lease until Release, or until a loss, which ends Lease.Context. Call Release in both cases.
// Once and OncePer need Run, which knows the outcome of the work.
func (l *Leases) Acquire(ctx context.Context, name string, ttl time.Duration, settings ...Option) (*Lease, error) {
	lease := newLease(detached{ctx}, l, name, ttl, append([]Option{Wait(Forever)}, settings...))
	lease.isFromAcquire = true
	if lease.options.run.isSet() {
		return nil, stateError{"22023", "the options Once and OncePer need Run"}
	}
	acquiring, cancel := context.WithCancel(ctx)
	defer cancel()
	defer afterFunc(lease.ctx.Context, cancel)()
	if err := l.begin(ctx, acquiring, lease); err != nil {
		return nil, err
	}
	return lease, nil
}

// begin acquires the lease. acquiring ends with the caller's ctx, and at Shutdown. After nil, the caller has to retire it.
func (l *Leases) begin(ctx, acquiring context.Context, lease *Lease) (err error) {
	err = lease.options.check()
	if err == nil && !l.register(ctx, lease) {
		err = ErrClosed
	}
	if err != nil {
		lease.cancel(nil)
		return err
	}
	err = lease.acquire(acquiring, ctx.Done() != nil)
	if err != nil {
		if ctx.Err() == nil && errors.Is(lease.Err(), ErrClosed) {
			err = ErrClosed
		}
		l.unregister(lease)
	}
	return err
}

func (l *Leases) register(ctx context.Context, lease *Lease) bool {
	if l.source.watcher != nil && !l.isClosed.Load() {
		l.source.watcher.watch(ctx)
	}
	lease.components = l.components.Load()
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.isClosed.Load() {
		return false
	}
	l.beginUse(lease)
	l.clock.add(lease)
	return true
}

func (l *Leases) unregister(lease *Lease) {
	lease.cancel(nil)
	l.clock.remove(lease)
	l.endUse(lease)
}

// enter keeps a connection, and Shutdown waiting, until leave.
func (l *Leases) beginUse(lease *Lease) {
	l.busy.Add(1)
	lease.components.connections.tenures.Add(1)
}

func (l *Leases) endUse(lease *Lease) {
	lease.components.connections.endTenure()
	l.busy.Done()
}

// inBackground finishes the lease's cleanup after its caller has returned. Close and Shutdown wait for it.
func (l *Lease) inBackground(cleanUp func()) {
	l.leases.beginUse(l)
	l.leases.background.start(func() {
		defer l.leases.endUse(l)
		cleanUp()
	})
}

// Close waits at most 5 seconds for releases, cancel requests, messages and events in the background, and closes the
// idle connections. Running work goes on, and a later Run connects again. Shutdown ends both.
func (l *Leases) Close() {
	until := now() + closeTimeout
	l.log.flush()
	l.background.wait(until)
	l.connections().close(l.isClosed.Load())
	l.background.wait(max(until, now()+renewalDrainTimeout))
}

// Shutdown ends all waits and later calls with ErrClosed, and tells each work that its lease is lost.
// A lease is still renewed until its work returns, and is then released. A lease from Acquire needs its Release.
//
// Shutdown waits for these releases, and closes the connections. If ctx ends before, Shutdown returns its error,
// and the rest happens in the background.
func (l *Leases) Shutdown(ctx context.Context) error {
	l.mutex.Lock()
	l.isClosed.Store(true)
	l.mutex.Unlock()
	for _, lease := range l.clock.all() {
		lease.shutDown()
	}
	done := make(chan struct{})
	go func() {
		l.busy.Wait()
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
	statementCtx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	var names []string
	// The statement can wait for a fence, so it does not occupy one of the connections for calls.
	err := l.connections().with(statementCtx, newRequest(forCall, defaultTimeouts), func(s *session) error {
		response, err := s.execute(statementCtx, never, releaseAllStatement(owner))
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(response), &names)
	})
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return names, err
}
