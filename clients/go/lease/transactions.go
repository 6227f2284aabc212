package lease

import (
	"context"
	"database/sql"
	"errors"
	"reflect"
	"runtime"
	"time"
)

// A watch tells whether a transaction of the application is still open.
type txWatch struct {
	isOpen          func() bool // sends nothing, and any goroutine may call it
	endsWithContext bool        // another goroutine rolls the transaction back when its context ends
}

// watchSQL returns nil for a transaction that is not one of database/sql. An open *sql.Tx refuses the statement of
// another DB, and one that has ended returns ErrTxDone before that.
func watchSQL(tx any) *txWatch {
	found, isTx := tx.(interface {
		StmtContext(context.Context, *sql.Stmt) *sql.Stmt
	})
	if !isTx {
		return nil
	}
	return &txWatch{endsWithContext: true, isOpen: func() bool {
		return !errors.Is(found.StmtContext(context.Background(), new(sql.Stmt)).Close(), sql.ErrTxDone)
	}}
}

// watchPgx returns nil for a transaction that is not one of pgx. Each method of pgx that tells the state also uses the
// connection, which another goroutine may have by then. So this reads the flag of the outermost transaction.
func watchPgx(tx any) *txWatch {
	outermost := reflect.ValueOf(tx)
	for inner := outermost; inner.IsValid(); {
		outermost = inner
		inner = privateOfPgx(outermost, "tx") // of a savepoint
		if !inner.IsValid() {
			inner = privateOfPgx(outermost, "t") // of a pgxpool
		}
	}
	closed := privateOfPgx(outermost, "closed")
	if closed.Kind() != reflect.Bool || !closed.CanAddr() {
		return nil
	}
	flag := (*bool)(closed.Addr().UnsafePointer())
	return &txWatch{isOpen: func() bool { return !peek(flag) }}
}

// peek reads a flag that another goroutine may set. An old value only changes the statement that the release uses.
//
//go:norace
//go:noinline
func peek(flag *bool) bool { return *flag }

// hasOpenFence returns whether the last transaction that has passed the fence is known to be open.
func (l *Lease) hasOpenFence() bool {
	tx := l.fenced.Load()
	return tx != nil && tx.isOpen()
}

// awaitRollback follows the end of the work's context. A transaction with that context still looks open until a
// goroutine of database/sql has run, and would be mistaken for one that the caller commits after Run. Nothing tells the
// two apart in advance, so only a failure or a Finish, where the mistake matters most, gets more than a yield.
func (l *Lease) awaitRollback(shouldWait bool) {
	tx := l.fenced.Load()
	if tx == nil || !tx.endsWithContext || !tx.isOpen() {
		return
	}
	runtime.Gosched()
	// Counting the sleeps keeps a pause of the whole process from using up the timeout.
	for left := rollbackTimeout; shouldWait && left > 0 && tx.isOpen(); left -= time.Millisecond {
		time.Sleep(time.Millisecond)
	}
}

// timeAtFence returns how long the caller waits for a release that meets a lock. If the transaction of Finish is known
// to be ending, the result of Run depends on its outcome.
func (l *Lease) timeoutAtFence() time.Duration {
	if l.isFinished.Load() && l.fenced.Load() != nil {
		return commitTimeout
	}
	return fenceTimeout
}
