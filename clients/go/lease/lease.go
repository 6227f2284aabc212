package lease

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// A Lease is held while the work of Run runs. All goroutines of the work may call its methods.
//
// Invariant: Err is not nil before the lease expires, on clocks that run at the same rate. The time counts from
// when the last renewal that succeeded was sent. A lease that is lost stays lost.
type Lease struct {
	Owner  string           // in the view "leases", different for each Run
	Name   string           // empty if there are several
	Token  int64            // the fencing token, which is larger than all earlier ones of this lease
	Names  []string         // of all leases, sorted
	Tokens map[string]int64 // by name

	RunKey     string // with Once or OncePer: what the work is for
	RunAttempt int    // with Once or OncePer: counts from 1 for each key

	leases  *Leases
	options options
	tag     string      // the random part of Owner
	server  *server     // that has granted the lease
	outer   *Lease      // whose work has called Run, or nil
	cancel  func(error) // ends the wait, and the context of the work

	mayHold    atomic.Bool // one of the names, for all that the server has answered
	isFinished atomic.Bool // the work has called Finish

	ending sync.Mutex // locked during a hand-over or release, and for end
	end    *end       // nil before these

	mutex     sync.Mutex // for all below
	isWorking bool
	expiry    instant // of the tenure, at the earliest
	stopAt    instant
	trouble   error // of the last renewal
	loss      error
}

var process = func() string {
	host, _ := os.Hostname()
	return fmt.Sprintf("%s:%d:", host, os.Getpid())
}()

func newLease(leases *Leases, name string, ttl time.Duration, settings []Option) *Lease {
	var number [8]byte
	if _, err := rand.Read(number[:]); err != nil {
		panic(err) // two holders with the same owner would hold the lease together
	}
	l := &Lease{leases: leases, tag: hex.EncodeToString(number[:]), stopAt: never}
	l.Owner = process + l.tag
	l.options = options{times: timesFor(ttl), names: []string{name}}
	for _, set := range settings {
		set(&l.options)
	}
	l.options.names = sorted(l.options.names)
	l.Names = l.options.names
	return l
}

// hold runs the work, and then releases the lease, also if the work panics.
func (l *Lease) hold(ctx, working context.Context, work func(context.Context, *Lease) error) (err error) {
	defer func() {
		l.cancel(nil)
		err = l.outcome(err, l.leave(err), ctx.Err() != nil)
	}()
	err = errPanic // stays if the work does not return
	return work(workContext{working, l}, l)
}

var errPanic = errors.New("the work panicked")

// outcome returns the result of Run for an error of the work. isCancelled tells that the caller's context has ended.
func (l *Lease) outcome(err error, end *end, isCancelled bool) error {
	if err == nil {
		return end.err
	}
	isLost := errors.Is(end.err, ErrLost)
	switch {
	case end.isByWork && errors.Is(err, l.Err()), (end.isByWork || isLost) && !isCancelled && isCancellation(err):
		return end.err
	case errors.Is(err, ErrLost):
		return err
	// A trigger or the fence of another lease can say LEASE, too. Then the server confirms the release of this lease.
	case hasState(err, "LEASE") && (isLost || !end.isConfirmed), isLost && !isCancelled && followsCancellation(err):
		return &lossError{l.Names, oneLine(err), err}
	}
	return err
}

// Err returns an ErrLost if the lease is lost, released or handed over, else nil. It reads the clock, and does not wait.
// Since Go 1.20, context.Cause returns the same for the context of the work.
func (l *Lease) Err() error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.check()
}

// check is Err for a caller that has locked the mutex.
func (l *Lease) check() error {
	if l.loss != nil || now() < l.stopAt {
		return l.loss
	}
	if l.trouble != nil {
		return l.tell(oneLine(l.trouble), nil)
	}
	return l.tell("it could not be renewed in time", nil)
}

// tell is lose for a caller that has locked the mutex.
func (l *Lease) tell(why string, cause error) error {
	if l.loss == nil {
		l.loss = &lossError{l.Names, why, cause}
		l.cancel(l.loss)
		if l.isWorking {
			l.leases.log.say(l.loss.Error())
		}
	}
	return l.loss
}

// lose makes the lease count as lost from now on. It returns why it was lost, which may be an earlier reason.
func (l *Lease) lose(why string, cause error) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.tell(why, cause)
}

// shutDown ends the wait with ErrClosed, or the work with a loss.
func (l *Lease) shutDown() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	cause := ErrClosed
	if l.isWorking {
		cause = nil
	}
	_ = l.tell(ErrClosed.Error(), cause)
}

// startWork notes that the work begins, unless it returns a loss.
func (l *Lease) startWork() error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.isWorking = l.check() == nil
	return l.loss
}

// stopWork ends the work on purpose. It returns the loss that came before, or nil.
func (l *Lease) stopWork(why string) error {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	loss := l.check()
	l.isWorking = false
	_ = l.tell(why, nil)
	return loss
}

// deadline tells the work of a loss that is due. It returns when to look again.
func (l *Lease) deadline() instant {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.check() != nil {
		return never
	}
	return l.stopAt
}

// countFrom puts off the loss, as a request that was sent then has succeeded. A loss that no call has noticed yet is
// final, too.
func (l *Lease) countFrom(sent instant) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.expiry = add(sent, l.options.ttl)
	if l.check() == nil {
		l.stopAt, l.trouble = add(sent, l.options.usable()), nil
		l.leases.clock.alarm.set(l.stopAt)
	}
}

func (l *Lease) expiresAt() instant {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.expiry
}

// noteTrouble keeps the error of a renewal, as the reason for a loss that may follow.
func (l *Lease) noteTrouble(err error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.trouble = err
}

func (l *Lease) hasName(name string) bool {
	for _, own := range l.Names {
		if own == name {
			return true
		}
	}
	return false
}

// newContext returns the context that a loss ends.
func (l *Lease) newContext(ctx context.Context) (working context.Context) {
	l.outer, _ = ctx.Value(leaseKey{}).(*Lease)
	working, l.cancel = withCancelCause(ctx)
	return working
}

// A workContext ends when the lease is lost. A process that was stopped can make the next step of the work
// before any goroutine has noticed the loss, so Err looks itself.
type workContext struct {
	context.Context
	lease *Lease
}

type leaseKey struct{}

func (c workContext) Err() error {
	if err := c.Context.Err(); err != nil {
		return err
	}
	for l := c.lease; l != nil; l = l.outer {
		_ = l.Err() // ends the context if the lease is lost
	}
	return c.Context.Err()
}

func (c workContext) Value(key any) any {
	if key == (leaseKey{}) {
		return c.lease
	}
	return c.Context.Value(key)
}
