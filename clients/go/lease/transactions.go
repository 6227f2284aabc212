package lease

import (
	"context"
	"database/sql"
	"errors"
	"reflect"
	"runtime"
	"time"
)

// A txWatch shows whether a transaction of the application is still open.
type txWatch struct {
	isOpen func() bool // It sends nothing to the server, and any goroutine may call it.
	sqlTx  any         // This is a *sql.Tx or a wrapper around one. It is nil for pgx.
}

// watchSQL returns nil unless the transaction comes from database/sql. It probes with a statement of another DB, which
// an open *sql.Tx rejects as foreign, and a finished one with ErrTxDone.
func watchSQL(tx any) *txWatch {
	found, isTx := tx.(interface {
		StmtContext(context.Context, *sql.Stmt) *sql.Stmt
	})
	if !isTx {
		return nil
	}
	return &txWatch{sqlTx: tx, isOpen: func() bool {
		return !errors.Is(found.StmtContext(context.Background(), new(sql.Stmt)).Close(), sql.ErrTxDone)
	}}
}

// watchPgx returns nil unless the transaction comes from pgx. It reads a private flag of the outermost transaction,
// because every method that shows the state also uses the connection, which another goroutine may have by then.
func watchPgx(tx any) *txWatch {
	outermost := reflect.ValueOf(tx)
	for inner := outermost; inner.IsValid(); {
		outermost = inner
		inner = privateOfPgx(outermost, "tx") // A savepoint has its parent here.
		if !inner.IsValid() {
			inner = privateOfPgx(outermost, "t") // A pgxpool's transaction wraps the real one.
		}
	}
	closed := privateOfPgx(outermost, "closed")
	if closed.Kind() != reflect.Bool || !closed.CanAddr() {
		return nil
	}
	flag := (*bool)(closed.Addr().UnsafePointer())
	return &txWatch{isOpen: func() bool { return !peek(flag) }}
}

// peek reads a flag that another goroutine may set. A stale value only changes which statement the release uses.
//
//go:norace
//go:noinline
func peek(flag *bool) bool { return *flag }

// hasOpenFence reports whether the latest transaction that passed the fence is known to be open.
func (l *Lease) hasOpenFence() bool {
	tx := l.fenced.Load()
	return tx != nil && tx.isOpen()
}

// hasFinishEnded reports whether the transaction of Finish is known to have ended.
func (l *Lease) hasFinishEnded() bool {
	tx := l.finishTx.Load()
	return tx != nil && !tx.isOpen()
}

// contextOfTx returns the context whose end rolls back a *sql.Tx, or nil if it cannot be found. It reads a private
// field, which never changes, because database/sql has no method for it.
func contextOfTx(tx any) context.Context {
	if inner := valueOf(tx, "Tx"); inner != nil { // This is a wrapper, such as that of GORM's PrepareStmt.
		return contextOfTx(inner)
	}
	unwrapped, _ := tx.(*sql.Tx)
	private := field(unwrapped, "ctx")
	if !private.CanAddr() {
		return nil
	}
	ctx, _ := reflect.NewAt(private.Type(), private.Addr().UnsafePointer()).Elem().Interface().(context.Context)
	return ctx
}

// awaitRollback runs after the lease's context was cancelled. A transaction with that context looks open until a
// goroutine of database/sql has run, and would be mistaken for one that the caller commits after Run. It only yields,
// except after a failure or Finish, where the mistake matters most. It then waits for the rollback, unless the
// transaction's own context is known to be alive.
func (l *Lease) awaitRollback(tx *txWatch, failure error) {
	if tx == nil || tx.sqlTx == nil || !tx.isOpen() {
		return
	}
	runtime.Gosched()
	if failure == nil && !l.isFinished.Load() {
		return
	}
	if ctx := contextOfTx(tx.sqlTx); ctx != nil && ctx.Err() == nil {
		return
	}
	// Counting the sleeps keeps a pause of the whole process from using up the timeout.
	for left := rollbackTimeout; left > 0 && tx.isOpen(); left -= rollbackPollInterval {
		time.Sleep(rollbackPollInterval)
	}
}

// timeoutAtFence returns how long the caller waits for a release that a fence blocks. It is longer if the transaction
// of Finish is known to be ending, because the result of Run depends on its outcome.
func (l *Lease) timeoutAtFence() time.Duration {
	if l.isFinished.Load() && l.fenced.Load() != nil {
		return commitTimeout
	}
	return fenceTimeout
}
