package test

import (
	"database/sql"
	"database/sql/driver"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"lease"
)

// These wrappers hide the private fields that the library reads, as another version of a driver could.

// A tracedTx has a field with the name of one in pgx, and another meaning.
type tracedTx struct {
	pgx.Tx
	closed bool // its trace
}

// A tracedConnector has such a field, too.
type tracedConnector struct {
	driver.Connector
	pool *pgxpool.Pool // for its traces
}

func TestWrappedTransactionOfPgxIsAwaitedAsAnyOtherFence(t *testing.T) {
	test(t, func(s *stage) {
		pool := s.pgxpool("")
		held, tx := s.hold("job", time.Hour, lease.Once("key")), must(pool.Begin(background))
		s.is(lease.FinishPgx(background, held.Lease, &tracedTx{Tx: tx, closed: false}), nil)
		s.contains(held.end(tx.Rollback(background)), "the transaction that called Finish did not commit")

		held, tx = s.hold("job", time.Hour), must(pool.Begin(background))
		s.is(lease.FencePgx(background, held.Lease, &tracedTx{Tx: tx}), nil)
		s.is(held.end(nil), nil)
		s.is(tx.Commit(background), nil)
		s.until(func() bool { return s.state("job") == "free" })
	}, "pgx/v5")
}

func TestWrappedPgxpoolServesAsFallbackAlsoWhenItIsFull(t *testing.T) {
	test(t, func(s *stage) {
		user := "user=" + s.role("CONNECTION LIMIT 10")
		pool := s.pgxpool(user + " pool_max_conns=2")
		db := sql.OpenDB(tracedConnector{Connector: stdlib.GetPoolConnector(pool)})
		db.SetMaxIdleConns(0)
		s.leases = s.open(user, lease.Fallback(db))
		s.is(s.run("job"), nil)
		defer must(pool.Acquire(background)).Release()
		defer must(pool.Acquire(background)).Release()
		s.is(s.run("job"), nil)
	}, "pgx/v5")
}

// Under a limit, the library borrows from its Fallback. It would log in beside a pool with a single connection.
func TestPgxpoolInAWrapperIsNotTakenForTheFallback(t *testing.T) {
	test(t, func(s *stage) {
		user := "user=" + s.role("CONNECTION LIMIT 10")
		db := sql.OpenDB(tracedConnector{stdlib.GetConnector(*must(pgx.ParseConfig(s.dsn + user))), s.pgxpool("pool_max_conns=1")})
		defer db.Close()
		s.leases = s.open(user, lease.Fallback(db))
		s.is(s.run("job"), nil) // it has read the limit by now
		held := s.hold("job", time.Hour)
		s.await("SELECT count(*) = 0" + itsSessions)
		s.is(held.end(nil), nil)
	}, "pgx/v5")
}
