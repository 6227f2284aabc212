package test

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/lib/pq"

	"lease"
)

func TestHandOverTellsEachOutcome(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("given", time.Minute)
		try := func(ctx context.Context, successor string) string {
			return fmt.Sprint(held.HandOver(ctx, s.db, successor))
		}
		s.equal(try(held.ctx, ""), "false <nil>")
		_, err := held.HandOver(held.ctx, s.db, strings.Repeat("x", 5000))
		s.equal(sqlstate(err), "22023")
		ended, end := context.WithCancel(held.ctx)
		end()
		s.equal(try(ended, "next"), "false context canceled")
		s.equal(try(held.ctx, "it's next"), "true <nil>")
		s.equal(try(held.ctx, "next"), `false lost lease "given": this process handed it over`)
		s.is(held.ctx.Err(), context.Canceled)
		s.is(held.end(held.ctx.Err()), nil)
		s.equal(s.query("SELECT owner FROM leases WHERE name = 'given'"), "it's next")
		s.equal(s.log(), "")

		held = s.hold("gone", time.Minute)
		s.exec("SELECT lease_break('gone')")
		s.equal(try(held.ctx, "next"), `false lost lease "gone": it has expired, was broken, or belongs to another role`)

		held = s.hold("one", time.Minute, lease.Also("two"))
		s.equal(try(held.ctx, "next"), "false HandOver needs a single lease")
	}, allDrivers...)
}

// The client cannot tell this error from a cancel that comes during the commit.
func TestCancelledHandOverIsALoss(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Minute)
		s.is(held.Fence(background, s.begin()), nil)
		_, err := held.HandOver(background, s.pool("statement_timeout=200"), "next")
		s.is(err, lease.ErrLost)
	})
}

// A disturbedConn calls a function before it passes on the answer to a hand-over.
type disturbedConn struct {
	net.Conn
	disturb func() error
}

func (c disturbedConn) Read(data []byte) (int, error) {
	size, err := c.Conn.Read(data)
	if text := string(data[:size]); strings.Contains(text, "handed over") && !strings.Contains(text, "not handed over") {
		if err := c.disturb(); err != nil {
			return 0, err
		}
	}
	return size, err
}

// A disturbedDialer makes a disturbedConn for lib/pq.
type disturbedDialer func() error

func (d disturbedDialer) Dial(network, address string) (net.Conn, error) {
	return d.DialTimeout(network, address, 0)
}

func (d disturbedDialer) DialTimeout(network, address string, timeout time.Duration) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, timeout)
	return disturbedConn{conn, d}, err
}

// After the commit, the connection ends. New sessions are read-only, like those of a standby.
func TestDatabaseSQLDoesNotRepeatAHandOver(t *testing.T) {
	test(t, func(s *stage) {
		connector := must(pq.NewConnector(s.dsn + "application_name=repeated"))
		connector.Dialer(disturbedDialer(func() error {
			must(admin.Exec("ALTER DATABASE " + s.database + " SET default_transaction_read_only = on"))
			return io.EOF
		}))
		pool, held := sql.OpenDB(connector), s.hold("job", time.Minute)
		s.is(pool.Ping(), nil)
		s.exec("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE application_name = 'repeated'")
		s.equal(fmt.Sprint(held.HandOver(held.ctx, pool, "")), "false <nil>")
		_, err := held.HandOver(held.ctx, pool, "next")
		s.is(err, lease.ErrLost)
		s.equal(s.query("SELECT owner FROM leases WHERE name = 'job'"), "next")
	}, "postgres")
}
