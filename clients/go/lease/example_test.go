package lease_test

import (
	"context"
	"database/sql"
	"errors"
	"log"
	"time"

	"lease"
)

var (
	ctx    = context.Background()
	db     *sql.DB
	leases *lease.Leases
	work   func(context.Context, *lease.Lease) error
)

// A web server locks each order, using the pool that it already has.
func ExampleOpenDB() {
	leases, err := lease.OpenDB(db, lease.Waits(4))
	if err != nil {
		log.Fatal(err)
	}
	defer leases.Close()
	if err := leases.Run(ctx, "order 17", 30*time.Second, work, lease.Wait(5*time.Second)); err != nil {
		log.Print(err)
	}
}

// Every machine can call this every ten minutes. The first call after 03:00 runs that day's job.
func ExampleOncePer() {
	err := leases.Run(ctx, "report", 30*time.Second, work,
		lease.OncePer(24*time.Hour), lease.Zone("Europe/Berlin"), lease.Start(3*time.Hour), lease.Attempts(3))
	if err != nil && !errors.Is(err, lease.ErrNotAcquired) {
		log.Print(err)
	}
}

// A transfer needs both accounts.
func ExampleAlso() {
	if err := leases.Run(ctx, "account-17", 30*time.Second, work, lease.Also("account-42")); err != nil {
		log.Print(err)
	}
}

// A test checks that the job stops when its lease is lost.
func ExampleLeases_Lose() {
	err := leases.Run(ctx, "report", 30*time.Second, func(ctx context.Context, l *lease.Lease) error {
		leases.Lose(l.Name)
		return work(ctx, l)
	})
	if !errors.Is(err, lease.ErrLost) {
		log.Fatal(err)
	}
}
