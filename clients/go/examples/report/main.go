// Runs a job on one of all machines that start it.
package main

import (
	"context"
	"fmt"
	"lease"
	"log"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"
)

func main() {
	leases, err := lease.Open("pgx", "dbname=jobs") // "" uses PGHOST, PGDATABASE and so on
	if err != nil {
		log.Fatal(err)
	}
	err = report(context.Background(), leases)
	leases.Close()
	if err != nil {
		log.Fatal(err) // also if another process does the job
	}
}

func report(ctx context.Context, leases *lease.Leases) error {
	return leases.Run(ctx, "nightly-report", 30*time.Second, func(ctx context.Context, _ *lease.Lease) error {
		for page := 1; page <= 3 && ctx.Err() == nil; page++ { // ctx ends when the lease is lost
			fmt.Println("page", page)
		}
		return ctx.Err()
	})
}
