package main

import (
	"context"
	"database/sql"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"lease"
)

// openWithPool opens the leases of an application that has a pool. It returns how the application borrows a connection.
func openWithPool(size int, settings []lease.Setting) func() (giveBack func(), err error) {
	ctx, isHidden := context.Background(), os.Getenv("PROBE_HIDDEN") != ""
	if driver != "pgx" {
		db := must(sql.Open(driver, ""))
		db.SetMaxOpenConns(size)
		if isHidden {
			leases = must(lease.OpenDB(db, settings...))
		} else {
			leases = must(lease.OpenWith(driver, "", settings...))
		}
		return func() (func(), error) {
			conn, err := db.Conn(ctx)
			return func() { conn.Close() }, err
		}
	}
	config := must(pgxpool.ParseConfig(""))
	config.MaxConns = int32(size)
	if os.Getenv("PROBE_DRIVER_CANCELS") != "" {
		config.ConnConfig.BuildContextWatcherHandler = func(conn *pgconn.PgConn) ctxwatch.Handler {
			return &pgconn.CancelRequestContextWatcherHandler{Conn: conn, DeadlineDelay: time.Second}
		}
	}
	pool := must(pgxpool.NewWithConfig(ctx, config))
	connector := stdlib.GetConnector(*pool.Config().ConnConfig)
	if isHidden {
		connector = stdlib.GetPoolConnector(pool)
	}
	leases = must(lease.OpenConnector(connector, settings...))
	return func() (func(), error) {
		conn, err := pool.Acquire(ctx)
		return conn.Release, err
	}
}
