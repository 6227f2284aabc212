package test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"lease"
)

// A lone release uses the statement of a batch only if the library sees that the transaction is open.
func TestEachKindOfTransactionShowsWhetherItIsOpen(t *testing.T) {
	test(t, func(s *stage) {
		s.exec("CREATE EXTENSION pg_stat_statements")
		const quietReleases = `SELECT COALESCE(sum(calls), 0) FROM pg_stat_statements JOIN pg_database ON oid = dbid
			WHERE datname = current_database() AND query ~ 'lease_release_each\(|^SELECT lease_internal.release_async'`
		pool := s.pgxpool("")
		orm := must(gorm.Open(postgres.New(postgres.Config{Conn: s.db}), &gorm.Config{PrepareStmt: true}))
		for kind, fence := range map[string]func(*lease.Lease) (commit func() error){
			"pgxpool": func(l *lease.Lease) func() error {
				tx := must(pool.Begin(background))
				s.is(lease.FencePgx(background, l, tx), nil)
				return func() error { return tx.Commit(background) }
			},
			"savepoint": func(l *lease.Lease) func() error {
				tx := must(pool.Begin(background))
				s.is(pgx.BeginFunc(background, tx, func(inner pgx.Tx) error { return lease.FencePgx(background, l, inner) }), nil)
				return func() error { return tx.Commit(background) }
			},
			"GORM": func(l *lease.Lease) func() error {
				tx := orm.Begin()
				s.is(lease.FenceGorm(background, l, tx), nil)
				return func() error { return tx.Commit().Error }
			},
		} {
			before, held := s.query(quietReleases), s.hold(kind, time.Hour)
			s.is(fence(held.Lease)(), nil)
			s.is(held.end(nil), nil)
			s.equal(s.query(quietReleases), before)

			held = s.hold(kind, time.Hour)
			commit := fence(held.Lease)
			s.is(held.end(nil), nil)
			s.until(func() bool { return s.query(quietReleases) != before })
			s.is(commit(), nil)
			s.until(func() bool { return s.state(kind) == "free" })
		}
	}, "pgx/v5")
}

func TestConnectorFollowsTheRoleOfARefusedFence(t *testing.T) {
	test(t, func(s *stage) {
		var user atomic.Value
		user.Store("app")
		s.use(lease.OpenConnector(stdlib.GetConnector(*must(pgx.ParseConfig(s.dsn)),
			stdlib.OptionBeforeConnect(func(_ context.Context, config *pgx.ConnConfig) error {
				config.User = user.Load().(string)
				return nil
			})), lease.Log(s.note)))
		leader := s.hold("leader", time.Hour)
		pool := s.pool("user=" + s.role(""))
		write := func(held job) error {
			tx := must(pool.Begin())
			err := held.Fence(background, tx)
			tx.Rollback()
			return held.end(err)
		}
		early := s.hold("job", time.Hour)
		user.Store(s.database)
		s.contains(write(early), `it was acquired by role "app", but the transaction has another role`)
		s.is(write(s.hold("job", time.Hour)), nil)
		s.is(leader.end(nil), nil)
	}, "pgx/v5")
}
