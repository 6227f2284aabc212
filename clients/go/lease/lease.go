package lease

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// A Lease is held while the work of Run runs, or from Acquire until Release. All goroutines may call its methods.
type Lease struct {
	Owner  string           // in the view "leases", different for each tenure
	Name   string           // empty if there are several
	Token  int64            // the fencing token, which is larger than all earlier ones of this lease
	Names  []string         // of all leases, sorted
	Tokens map[string]int64 // by name

	RunKey     string // with Once or OncePer: what the work is for
	RunAttempt int    // with Once or OncePer: counts from 1 for each key

	tenure
	leases        *Leases
	components    *components
	options       options
	tag           string  // the random part of Owner
	server        *server // that has granted the lease
	outer         *Lease  // whose work has called Run, or nil
	ctx           leaseContext
	cancel        func(error)   // ends the wait, and ctx
	lateBatch     chan struct{} // closed at the end of a batch that a call has left behind, or nil
	isFromAcquire bool          // by Acquire

	mayHold    atomic.Bool             // one of the names, for all that the server has answered
	isFinished atomic.Bool             // the work has called Finish
	fenced     atomic.Pointer[txWatch] // of the last transaction that has passed the fence
	finishTx   atomic.Pointer[txWatch] // of the transaction of Finish

	endMutex sync.Mutex // locked during a hand-over or release, and for end
	ended    *ending    // nil before these
}

var ownerPrefix = func() string {
	host, _ := os.Hostname()
	return fmt.Sprintf("%s:%d:", host, os.Getpid())
}()

// newLease returns a lease whose context is derived from ctx.
func newLease(ctx context.Context, leases *Leases, name string, ttl time.Duration, settings []Option) *Lease {
	var number [8]byte
	if _, err := rand.Read(number[:]); err != nil {
		panic(err) // two holders with the same owner would hold the lease together
	}
	l := &Lease{leases: leases, tag: hex.EncodeToString(number[:]), tenure: tenure{stopAt: never}}
	l.Owner = ownerPrefix + l.tag
	l.options = options{timeouts: timeoutsFor(ttl), names: []string{name}}
	for _, set := range settings {
		set(&l.options)
	}
	l.options.names = sorted(l.options.names)
	l.Names = l.options.names
	l.outer, _ = ctx.Value(leaseKey{}).(*Lease)
	l.ctx.Context, l.cancel = withCancelCause(ctx)
	l.ctx.lease = l
	return l
}

// hold runs the work, and then releases the lease, also if the work panics.
func (l *Lease) hold(ctx context.Context, callback func(context.Context, *Lease) error) (err error) {
	defer func() {
		l.cancel(nil)
		err = l.outcome(err, l.endAfterCallback(err), ctx.Err() != nil)
	}()
	err = errPanic // stays if the work does not return
	return callback(&l.ctx, l)
}

var errPanic = errors.New("the work panicked")

// outcome returns the result of Run for an error of the work. isCancelled tells that the caller's context has ended.
func (l *Lease) outcome(err error, end *ending, isCancelled bool) error {
	if err == nil {
		return end.err
	}
	isLost := errors.Is(end.err, ErrLost)
	switch {
	case end.isExplicit && errors.Is(err, l.Err()), (end.isExplicit || isLost) && !isCancelled && isCancellation(err):
		return end.err
	case errors.Is(err, ErrLost):
		return err
	// A trigger or the fence of another lease can say LEASE, too. Then the server confirms the release of this lease.
	case hasState(err, "LEASE") && (isLost || end.result != released), isLost && !isCancelled && followsCancellation(err):
		return &lossError{l.Names, oneLine(err), err}
	}
	return err
}

func (l *Lease) hasName(name string) bool {
	for _, own := range l.Names {
		if own == name {
			return true
		}
	}
	return false
}

// Context returns the context that ends when the lease is lost or released. The work of Run gets the same one.
// Its Err reads the clock, so call it before each step that cannot be undone.
func (l *Lease) Context() context.Context { return &l.ctx }

// A workContext ends when the lease is lost. A process that was stopped can make the next step of the work
// before any goroutine has noticed the loss, so Err looks itself.
type leaseContext struct {
	context.Context
	lease *Lease
}

type leaseKey struct{}

func (c *leaseContext) Err() error {
	if err := c.Context.Err(); err != nil {
		return err
	}
	for l := c.lease; l != nil; l = l.outer {
		_ = l.Err() // ends the context if the lease is lost
	}
	return c.Context.Err()
}

func (c *leaseContext) Value(key any) any {
	if key == (leaseKey{}) {
		return c.lease
	}
	return c.Context.Value(key)
}

// A detached context has the values of another one, and never ends.
type detached struct{ context.Context }

func (detached) Deadline() (time.Time, bool) { return time.Time{}, false }
func (detached) Done() <-chan struct{}       { return nil }
func (detached) Err() error                  { return nil }

// A Querier is a *sql.DB, a *sql.Conn or a *sql.Tx.
type Querier interface {
	QueryRowContext(ctx context.Context, query string, arguments ...any) *sql.Row
}

// SetNote stores a text of at most 1000 bytes, which all roles can read in the view "leases" until the lease is released
// or lost. db needs the role that has taken the lease. SetNote needs version 1.1 of the extension.
func (l *Lease) SetNote(ctx context.Context, db Querier, note string) error {
	if err := l.Err(); err != nil {
		return err
	}
	var isHeld bool
	statement := l.noteStatement(note).in(l.server.Schema, false)
	err := db.QueryRowContext(ctx, statement.text, statement.values...).Scan(&isHeld)
	if err != nil || isHeld {
		return err
	}
	return l.lose("it has ended, or belongs to another role", nil)
}
