package lease

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// Fence lets the transaction commit only before the next owner gets the lease. Call it first in each
// transaction that writes. The transaction must be in the database of the lease.
// If the server refuses, the error is an ErrLost that wraps the driver's error.
func (l *Lease) Fence(ctx context.Context, tx *sql.Tx) error {
	return passFence(ctx, l, tx.ExecContext, watchSQL(tx), l.fenceStatement())
}

// A PgxTx is a pgx.Tx. A pool or a connection has no Commit, so a fence outside a transaction does not compile.
type PgxTx[Tag any] interface {
	Exec(ctx context.Context, sql string, arguments ...any) (Tag, error)
	Commit(ctx context.Context) error
}

// FencePgx is Fence for a pgx.Tx. Before Go 1.21, write FencePgx[pgconn.CommandTag].
func FencePgx[Tag any](ctx context.Context, l *Lease, tx PgxTx[Tag]) error {
	return passFence(ctx, l, tx.Exec, watchPgx(tx), l.fenceStatement())
}

// A GormTx is the *gorm.DB that GORM's Transaction or Begin provides.
type GormTx[DB any] interface{ Commit() DB }

// FenceGorm is Fence for a transaction of GORM. It refuses a *gorm.DB outside a transaction.
func FenceGorm[DB GormTx[DB]](ctx context.Context, l *Lease, tx DB) error {
	found, err := txOfGorm(tx)
	if err != nil {
		return err
	}
	return passFence(ctx, l, found.ExecContext, watchSQL(found), l.fenceStatement())
}

// passFence executes a statement that includes the fence, in a transaction of the application.
func passFence[Result any](ctx context.Context, l *Lease, execute func(context.Context, string, ...any) (Result, error), tx *txWatch, statement statement) error {
	if err := l.Err(); err != nil {
		return err
	}
	statement = statement.in(l.server.Schema, false)
	_, err := execute(ctx, statement.text, statement.values...)
	if hasState(err, "LEASE") {
		return l.loseAtFence(err)
	}
	if err == nil && tx != nil {
		l.fenced.Store(tx)
	}
	return err
}

// loseAtFence follows a refusal. If the transaction has another role, the next lease gets a new login, too.
func (l *Lease) loseAtFence(refusal error) error {
	reason := oneLine(refusal)
	if strings.Contains(serverText(refusal, "Detail"), "privileges") {
		reason = fmt.Sprintf("role %q has taken it, but the transaction has another role: %s", l.server.Role, roleAdvice)
		if l.leases.source.own != nil && l.components == l.leases.components.Load() {
			l.leases.switchRole()
		}
	}
	return l.lose(reason, refusal)
}
