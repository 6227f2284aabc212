// Package examples has functions to copy into an application.
package examples

import (
	"context"
	"database/sql"
	"log"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"lease"
)

// SendInvoices writes behind the fence.
func SendInvoices(ctx context.Context, leases *lease.Leases, db *sql.DB) error {
	return leases.Run(ctx, "invoices", 30*time.Second, func(ctx context.Context, l *lease.Lease) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if err := l.Fence(ctx, tx); err != nil {
			return err
		}
		if _, err := tx.ExecContext(ctx, "UPDATE invoice SET is_sent = true"); err != nil {
			return err
		}
		return tx.Commit()
	})
}

// SendInvoicesDaily commits once a day until ctx ends, with the application's pgxpool.
func SendInvoicesDaily(ctx context.Context, leases *lease.Leases, pool *pgxpool.Pool) error {
	return leases.Schedule(ctx, "invoices", 30*time.Second, func(ctx context.Context, l *lease.Lease) error {
		return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
			if err := lease.FencePgx(ctx, l, tx); err != nil {
				return err
			}
			if _, err := tx.Exec(ctx, "UPDATE invoice SET is_sent = true"); err != nil {
				return err
			}
			return lease.FinishPgx(ctx, l, tx)
		})
	}, lease.OncePer(24*time.Hour), lease.Zone("Europe/Berlin"), lease.Attempts(3))
}

// ServeWithInvoices runs the daily job alongside serve, and returns only after an interrupted job has been recorded.
func ServeWithInvoices(ctx context.Context, leases *lease.Leases, pool *pgxpool.Pool, serve func()) {
	go func() { log.Println("schedule ended:", SendInvoicesDaily(ctx, leases, pool)) }()
	defer leases.Shutdown(context.Background())
	serve()
}
