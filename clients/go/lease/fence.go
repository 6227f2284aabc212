package lease

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// Fence guarantees that the transaction can commit only before the next owner acquires the lease. Call it first in
// every transaction that writes. The transaction must be in the same database as the lease.
//
// If the lease is no longer held, Fence returns an ErrLost, which wraps the driver's error if the server refused the
// fence.
func (l *Lease) Fence(ctx context.Context, tx *sql.Tx) error {
	return passFence(ctx, l, tx.ExecContext, watchSQL(tx), l.fenceStatement())
}

// A PgxTx is a pgx.Tx. Pools and connections have no Commit method, so a fence outside a transaction does not compile.
type PgxTx[Tag any] interface {
	Exec(ctx context.Context, sql string, arguments ...any) (Tag, error)
	Commit(ctx context.Context) error
}

// FencePgx is like Lease.Fence, for a pgx.Tx.
func FencePgx[Tag any](ctx context.Context, l *Lease, tx PgxTx[Tag]) error {
	return passFence(ctx, l, tx.Exec, watchPgx(tx), l.fenceStatement())
}

// A GormTx is the *gorm.DB that GORM's Transaction or Begin provides.
type GormTx[DB any] interface{ Commit() DB }

// FenceGorm is like Lease.Fence, for a GORM transaction. It returns an error if tx is not in a transaction.
func FenceGorm[DB GormTx[DB]](ctx context.Context, l *Lease, tx DB) error {
	found, err := txOfGorm(tx)
	if err != nil {
		return err
	}
	return passFence(ctx, l, found.ExecContext, watchSQL(found), l.fenceStatement())
}

// passFence executes a statement that includes the fence in the application's transaction.
func passFence[Result any](ctx context.Context, l *Lease, execute func(context.Context, string, ...any) (Result, error), tx *txWatch, statement statement) error {
	if err := l.Err(); err != nil {
		return err
	}
	statement = statement.in(l.server.schema, false)
	_, err := execute(ctx, statement.text, statement.values...)
	if hasState(err, "LEASE") {
		return l.loseAtFence(err)
	}
	if err == nil && tx != nil {
		l.fenced.Store(tx)
	}
	return err
}

// loseAtFence signals the loss after a refused fence. If the transaction has another role than the lease, the
// application's role has probably changed, so the next lease gets a new connection.
func (l *Lease) loseAtFence(refusal error) error {
	reason := oneLine(refusal)
	if strings.Contains(serverText(refusal, "Detail"), "privileges") {
		reason = fmt.Sprintf("it was acquired by role %q, but the transaction has another role: %s", l.server.role, roleAdvice)
		if l.leases.source.own != nil && l.components == l.leases.components.Load() {
			l.leases.switchRole()
		}
	}
	return l.lose(reason, refusal)
}
