package main

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"os"
	"strconv"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/lib/pq"

	"lease"
	"leasetests/examples"
)

var (
	size  = must(strconv.Atoi(os.Getenv("POOL_SIZE")))
	query = os.Getenv("POOL_QUERY")
	user  atomic.Value

	pgxDriver = connector{stdlib.GetDefaultDriver(), "default_query_exec_mode=exec"}
	pqDriver  = connector{&pq.Driver{}, "binary_parameters=yes"}
)

// The pools of the library's page
var pools = map[string]func() pool{
	"pgxpool_example":  func() pool { return ofPgxpool(examples.OpenLeases, requireTenant) },
	"pgxpool_veto":     func() pool { return ofPgxpool(examples.OpenLeases, hasTenant) },
	"pgxpool_settings": func() pool { return ofPgxpool(openWithSettings, requireTenant) },
	"pgxpool_lending":  func() pool { return ofPgxpool(openWithPoolConnector, requireTenant) },
	"sql_fallback":     func() pool { return ofDB(pgxDriver, openWithFallback) },
	"sql_fallback_pq":  func() pool { return ofDB(pqDriver, openWithFallback) },
	"sql_pgx":          func() pool { return ofDB(pgxDriver, openDB) },
	"sql_pq":           func() pool { return ofDB(pqDriver, openDB) },
}

func openWithSettings(pool *pgxpool.Pool) (*lease.Leases, error) {
	return lease.OpenConnector(stdlib.GetConnector(*pool.Config().ConnConfig))
}

func openWithPoolConnector(pool *pgxpool.Pool) (*lease.Leases, error) {
	return lease.OpenConnector(stdlib.GetPoolConnector(pool))
}

func openDB(db *sql.DB, _ driver.Connector) (*lease.Leases, error) { return lease.OpenDB(db) }

type tenantKey struct{}

// requireTenant is a BeforeAcquire hook that panics outside of a request.
func requireTenant(ctx context.Context, _ *pgx.Conn) bool {
	return ctx.Value(tenantKey{}).(string) != ""
}

// hasTenant is a BeforeAcquire hook that makes the pool discard the connection outside of a request.
func hasTenant(ctx context.Context, _ *pgx.Conn) bool { return ctx.Value(tenantKey{}) != nil }

// A fencer fences the transaction that it belongs to.
type fencer func(*lease.Lease) error

type pool struct {
	leases      *lease.Leases
	transaction func(context.Context, func(fencer) error) error
	evict       func() // closes the connections of an earlier login
	close       func()
}

func ofPgxpool(open func(*pgxpool.Pool) (*lease.Leases, error), hook func(context.Context, *pgx.Conn) bool) pool {
	config := must(pgxpool.ParseConfig(pgxDriver.dsn()))
	config.MaxConns = int32(size)
	config.BeforeConnect = func(_ context.Context, settings *pgx.ConnConfig) error {
		settings.User = user.Load().(string)
		return nil
	}
	if os.Getenv("POOL_HOOK") != "" {
		//lint:ignore SA1019 Applications still use this hook.
		config.BeforeAcquire = hook
	}
	db := must(pgxpool.NewWithConfig(context.Background(), config))
	transaction := func(ctx context.Context, work func(fencer) error) error {
		return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, query); err != nil {
				return err
			}
			return work(func(held *lease.Lease) error { return lease.FencePgx(ctx, held, tx) })
		})
	}
	return pool{must(open(db)), transaction, db.Reset, db.Close}
}

func ofDB(source connector, open func(*sql.DB, driver.Connector) (*lease.Leases, error)) pool {
	db := sql.OpenDB(source)
	db.SetMaxOpenConns(size)
	db.SetMaxIdleConns(size)
	transaction := func(ctx context.Context, work func(fencer) error) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer tx.Rollback()
		if _, err := tx.ExecContext(ctx, query); err != nil {
			return err
		}
		if err := work(func(held *lease.Lease) error { return held.Fence(ctx, tx) }); err != nil {
			return err
		}
		return tx.Commit()
	}
	evict := func() {
		db.SetMaxIdleConns(0)
		db.SetMaxIdleConns(size)
	}
	return pool{must(open(db, source)), transaction, evict, func() { db.Close() }}
}

// A connector logs in as the current user.
type connector struct {
	driver     driver.Driver
	unprepared string // the setting for a transaction pooler
}

func (c connector) Driver() driver.Driver { return c.driver }

func (c connector) Connect(context.Context) (driver.Conn, error) { return c.driver.Open(c.dsn()) }

func (c connector) dsn() string {
	dsn := "sslmode=disable user=" + user.Load().(string)
	if os.Getenv("POOL_UNPREPARED") != "" {
		dsn += " " + c.unprepared
	}
	return dsn
}

func openWithFallback(db *sql.DB, source driver.Connector) (*lease.Leases, error) {
	return lease.OpenConnector(source, lease.Fallback(db))
}
