package lease

import (
	"context"
	"database/sql"
	"errors"
	"reflect"
)

// A watch returns whether a transaction of the application is still open. It sends nothing, and any goroutine may call it.
type watch func() bool

// watchSQL returns nil for a transaction that is not one of database/sql. An open *sql.Tx refuses the statement of
// another DB, and one that has ended returns ErrTxDone before that.
func watchSQL(tx any) watch {
	found, isTx := tx.(interface {
		StmtContext(context.Context, *sql.Stmt) *sql.Stmt
	})
	if !isTx {
		return nil
	}
	return func() bool {
		return !errors.Is(found.StmtContext(context.Background(), new(sql.Stmt)).Close(), sql.ErrTxDone)
	}
}

// watchPgx returns nil for a transaction that is not one of pgx. Each method of pgx that tells the state also uses the
// connection, which another goroutine may have by then. So this reads the flag of the outermost transaction.
func watchPgx(tx any) watch {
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
	return func() bool { return !peek(flag) }
}

// peek reads a flag that another goroutine may set. An old value only changes the statement that the release uses.
//
//go:norace
//go:noinline
func peek(flag *bool) bool { return *flag }

// hasOpenFence returns whether the last transaction that has passed the fence is known to be open.
func (l *Lease) hasOpenFence() bool {
	isOpen := l.fenced.Load()
	return isOpen != nil && (*isOpen)()
}
