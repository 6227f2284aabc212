package test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"lease"
	"leasetests/examples"
)

func TestPoolExampleWorksWithNew2(t *testing.T) {
	test(t, func(s *stage) {
		pool := must(pgxpool.New2(background, s.dsn+"user=app", pgxpool.Options{}))
		s.Cleanup(pool.Close)
		s.use(examples.OpenLeases(pool))
		held := s.hold("job", time.Hour)
		s.is(pgx.BeginFunc(background, pool, func(tx pgx.Tx) error { return lease.FencePgx(background, held.Lease, tx) }), nil)
		s.is(held.end(nil), nil)
		s.equal(s.state("job"), "free")
	}, "pgx/v5")
}

func TestConnectionsOfConnector2AreReused(t *testing.T) {
	test(t, func(s *stage) {
		var connections atomic.Int64
		var options stdlib.Options2
		options.Connection.AfterConnect = func(context.Context, *pgx.Conn) error {
			connections.Add(1)
			return nil
		}
		s.use(lease.OpenConnector(stdlib.GetConnector2(s.dsn, options), lease.Connections(1)))
		for range 10 {
			s.is(s.run("job"), nil)
		}
		if count := connections.Load(); count > 2 {
			s.Fatalf("opened %d connections, expected at most one for calls and one for renewals", count)
		}
	}, "pgx/v5")
}

func TestWrongPasswordOfConnector2EndsAWait(t *testing.T) {
	test(t, func(s *stage) {
		s.use(lease.OpenConnector(stdlib.GetConnector2(s.dsn+"user=secret password=wrong", stdlib.Options2{})))
		s.equal(sqlstate(s.run("job", forever)), "28P01")
	}, "pgx/v5")
}
