package test

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"lease"
)

func TestCancelledStatementCountsAsTheLoss(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", 9*time.Second)
		statement := start(func() error {
			_, err := s.db.ExecContext(held.ctx, "SELECT pg_sleep(50)")
			return err
		})
		s.await("SELECT count(*) = 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'")
		s.exec("SELECT lease_break('job')")
		s.contains(held.end(<-statement), `lost lease "job": it has expired or was broken`)
	})
}

func TestConnectionThatALossHasClosedCountsAsTheLoss(t *testing.T) {
	test(t, func(s *stage) {
		held, conn := s.hold("job", time.Minute), must(s.db.Conn(background))
		defer conn.Close()
		statement := start(func() error {
			conn.ExecContext(held.ctx, "SELECT pg_sleep(50)")
			_, err := conn.ExecContext(background, "SELECT 1")
			return fmt.Errorf("clean up: %w", err)
		})
		s.await("SELECT count(*) = 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'")
		s.leases.Lose("job")
		err := held.end(<-statement)
		s.is(err, lease.ErrLost)
		s.is(err, driver.ErrBadConn)
	})
}

func TestFenceInPlainSQLCountsAsTheLossAndKeepsItsError(t *testing.T) {
	test(t, func(s *stage) {
		for _, disturb := range []func(){func() {}, s.disconnect} {
			held := s.hold("job", time.Minute)
			s.exec("SELECT lease_break('job')")
			disturb()
			_, refusal := s.begin().Exec("SELECT lease_fence($1, $2)", held.Name, held.Token)
			err := held.end(refusal)
			s.is(err, lease.ErrLost)
			s.is(err, refusal)
		}
	})
}

func TestForgottenFenceIsNoLoss(t *testing.T) {
	test(t, func(s *stage) {
		s.makeInvoices()
		held := s.hold("invoices", time.Minute)
		_, refusal := s.db.Exec("UPDATE invoice SET is_sent = true")
		s.equal(sqlstate(refusal), "LEASE")
		s.equal(held.end(refusal) == refusal, "true")
	})
}

func TestFenceOfPgxReportsALossWithTheServersDetail(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Minute)
		s.exec("SELECT lease_break('job')")
		err := held.end(pgx.BeginFunc(background, s.pgxpool(""), func(tx pgx.Tx) error { return lease.FencePgx(held.ctx, held.Lease, tx) }))
		s.is(err, lease.ErrLost)
		var refusal *pgconn.PgError
		s.equal(errors.As(err, &refusal) && refusal.Detail != "", "true")
		s.contains(err, refusal.Detail)
	}, "pgx/v5")
}

func TestFenceOfPgxAcceptsNoPoolOrConnection(t *testing.T) {
	for _, other := range []any{&pgxpool.Pool{}, &pgxpool.Conn{}, &pgx.Conn{}} {
		if _, isAccepted := other.(lease.PgxTx[pgconn.CommandTag]); isAccepted {
			t.Errorf("%T counts as a transaction", other)
		}
	}
}

func TestLoseTellsTheWorkAndEndsTheTenure(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Minute)
		s.equal(s.leases.Lose("other"), "false")
		s.equal(s.leases.Lose("job"), "true")
		s.equal(s.state("job"), "free")
		s.is(held.end(held.ctx.Err()), lease.ErrLost)
	})
}

func TestFreeAllFreesHeldAndCoolingLeasesAndRunsOfItsRole(t *testing.T) {
	test(t, func(s *stage) {
		s.hold("foreign", time.Hour, lease.Once("key"))
		s.leases = s.open("user=app")
		for range 2 {
			held := s.hold("held", time.Hour, lease.Once("key"))
			s.is(s.run("cooling", lease.Keep(time.Hour)), nil)
			s.is(s.run("done", lease.Once("key")), nil)
			s.is(s.leases.FreeAll(background), nil)
			s.is(held.Err(), lease.ErrLost)
		}
		s.equal(s.state("foreign"), "held")
	})
}

func TestLossOfNestedLeasesCancelsTheOuterCallbackToo(t *testing.T) {
	test(t, func(s *stage) {
		outer := s.hold("outer", time.Hour)
		s.is(s.leases.Run(outer.ctx, "inner", time.Hour, func(context.Context, *lease.Lease) error {
			s.leases.Lose("inner")
			s.leases.Lose("outer")
			return nil
		}), lease.ErrLost)
		s.is(outer.ctx.Err(), context.Canceled)
		s.is(outer.end(nil), lease.ErrLost)
	}, "pgx/v5")
}

// slowRenewals makes each renewal keep its row locked for longer than the renewal and statement timeouts together.
const slowRenewals = `ALTER FUNCTION lease_renew_each RENAME TO renew_quickly;
	CREATE FUNCTION lease_renew_each(text[], text[], interval[], bigint[]) RETURNS boolean[] LANGUAGE plpgsql AS $$
	DECLARE renewed boolean[] := renew_quickly($1, $2, $3, $4);
	BEGIN PERFORM pg_sleep(18) WHERE renewed[1]; RETURN renewed; END $$`

func TestLongTTLIsRenewedSoonAndRidesOutASlowCommit(t *testing.T) {
	test(t, func(s *stage) {
		s.exec(slowRenewals)
		held := s.hold("job", 10*time.Minute)
		s.awaitRenewal("job")
		s.is(held.ctx.Err(), nil)
	}, "pgx/v5")
}
