package test

import (
	"bytes"
	"context"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"lease"
)

// A distantServer counts what the library requests from it.
type distantServer struct {
	connects, spareChecks atomic.Int64
	pause                 atomic.Pointer[pause]
}

// A pause holds back the next data that contains the text, in either direction, while the action runs.
type pause struct {
	text   string
	action func()
}

func (d *distantServer) pauseIfDue(data []byte) {
	if p := d.pause.Load(); p != nil && bytes.Contains(data, []byte(p.text)) && d.pause.CompareAndSwap(p, nil) {
		p.action()
	}
}

type distantConn struct {
	net.Conn
	server *distantServer
}

func (c distantConn) Write(data []byte) (int, error) {
	time.Sleep(2 * time.Millisecond)
	if bytes.Contains(data, []byte("numbackends")) {
		c.server.spareChecks.Add(1)
	}
	c.server.pauseIfDue(data)
	return c.Conn.Write(data)
}

func (c distantConn) Read(data []byte) (int, error) {
	count, err := c.Conn.Read(data)
	c.server.pauseIfDue(data[:count])
	return count, err
}

// useDistantServer opens the two connections that calls can use, so that any further one is for overlap and passes
// through beforeExtra.
func (s *stage) useDistantServer(dsn string, beforeExtra func(*pgx.ConnConfig) error, settings ...lease.Setting) *distantServer {
	server, config := new(distantServer), must(pgx.ParseConfig(s.dsn+"application_name=pg_lease "+dsn))
	config.DialFunc = func(_ context.Context, network, address string) (net.Conn, error) {
		conn, err := net.Dial(network, address)
		return distantConn{conn, server}, err
	}
	connector := stdlib.GetConnector(*config, stdlib.OptionBeforeConnect(func(_ context.Context, config *pgx.ConnConfig) error {
		if server.connects.Add(1) <= 2 {
			return nil
		}
		return beforeExtra(config)
	}))
	s.use(lease.OpenConnector(connector, append(settings, lease.Connections(2), lease.Log(s.note))...))
	s.hold("leader", time.Hour)
	s.is(s.run("job"), nil)
	return server
}

func allowExtra(*pgx.ConnConfig) error { return nil }

// serveUntil makes concurrent calls until the condition holds, and then some more. All must succeed without a warning.
func (s *stage) serveUntil(isTrue func() bool) {
	s.Helper()
	serve := func() { s.crowd(4, func(name string) error { return s.run(name) }) }
	s.until(func() bool {
		serve()
		return isTrue()
	})
	for range 10 {
		serve()
	}
	s.equal(s.log(), "")
}

// testAlone runs before the parallel tests, which can use more than a quarter of max_connections.
func testAlone(t *testing.T, body func(*stage)) {
	t.Run("alone", func(t *testing.T) { test(t, body, "pgx/v5") })
}

func TestOverlapOpensConnectionsUpToTheSetting(t *testing.T) {
	testAlone(t, func(s *stage) {
		server := s.useDistantServer("", allowExtra)
		s.serveUntil(func() bool { return s.query("SELECT count(*)"+itsSessions) == "3" })
		s.equal(server.connects.Load(), "3")
	})
}

func TestOverlapOpensNoConnectionUnderALimit(t *testing.T) {
	testAlone(t, func(s *stage) {
		server := s.useDistantServer("user="+s.role("CONNECTION LIMIT 50"), allowExtra)
		s.serveUntil(func() bool { return server.spareChecks.Load() > 0 })
		s.equal(server.connects.Load(), "2")
		s.equal(server.spareChecks.Load(), "1")
	})
}

func TestOverlapConnectThatHangsAndFailsAffectsNoCall(t *testing.T) {
	testAlone(t, func(s *stage) {
		pool, failure := s.pool(""), make(chan error)
		server := s.useDistantServer("", func(*pgx.ConnConfig) error { return <-failure }, lease.Fallback(pool))
		hasTriedOnce := func() bool { return server.connects.Load() == 3 }
		s.serveUntil(hasTriedOnce)
		failure <- io.EOF
		s.serveUntil(hasTriedOnce)
		s.equal(server.connects.Load(), "3")
		s.equal(s.query("SELECT count(*)"+itsSessions), "2")
		s.equal(pool.Stats().InUse, "0")
	})
}

func TestOverlapDiscardsAConnectionOfAnotherRole(t *testing.T) {
	testAlone(t, func(s *stage) {
		var hasConnected atomic.Bool
		s.useDistantServer("", func(config *pgx.ConnConfig) error {
			config.User = "app"
			config.AfterConnect = func(context.Context, *pgconn.PgConn) error {
				hasConnected.Store(true)
				return nil
			}
			return nil
		})
		s.serveUntil(hasConnected.Load)
		s.await("SELECT bool_and(usename <> 'app')" + itsSessions)
	})
}

func TestOverlapOpensNoConnectionOnAServerThatIsAQuarterFull(t *testing.T) {
	testAlone(t, func(s *stage) {
		for range must(strconv.Atoi(s.query("SHOW max_connections")))/4 - 2 { // The library has the other two.
			s.begin()
		}
		server := s.useDistantServer("", allowExtra)
		s.serveUntil(func() bool { return server.spareChecks.Load() > 0 })
		s.equal(server.connects.Load(), "2")
	})
}

// useOverlap returns once the library has opened a connection for overlap.
func (s *stage) useOverlap() *distantServer {
	server := s.useDistantServer("", allowExtra)
	s.serveUntil(func() bool { return server.connects.Load() == 3 })
	return server
}

func TestAttemptWaitsForTheReleaseOfItsNameUntilThatIsLate(t *testing.T) {
	const slowBatchDelay = 20 * time.Millisecond
	testAlone(t, func(s *stage) {
		server := s.useOverlap()
		for range 10 {
			report, refusal := s.hold("report", time.Hour), make(chan error, 1)
			var waited time.Duration
			server.pause.Store(&pause{"report", func() {
				began := time.Now()
				err := s.run("report")
				waited = time.Since(began)
				refusal <- err
			}})
			s.is(report.end(nil), nil)
			s.is(<-refusal, lease.ErrNotAcquired)
			if waited < 2*slowBatchDelay { // It waits before the attempt, and again before repeating it.
				s.Fatal("the attempt overtook the release after", waited)
			}
		}
	})
}

func TestAttemptThatWasSentJustBeforeTheReleaseOfItsNameIsRepeated(t *testing.T) {
	const rowOfRefusal = "\x00\x02\xff\xff\xff\xff\xff\xff\xff\xff" // It has two values, which are NULL.
	testAlone(t, func(s *stage) {
		server := s.useOverlap()
		report, ended := s.hold("report", time.Hour), make(chan error, 1)
		server.pause.Store(&pause{rowOfRefusal, func() { ended <- report.end(nil) }})
		s.is(s.run("report"), nil)
		s.is(<-ended, nil)
	})
}
