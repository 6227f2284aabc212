package test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/lib/pq"

	"lease"
)

// role makes a role that only this test uses.
func (s *stage) role(attributes string) string {
	s.exec("CREATE ROLE " + s.database + " LOGIN " + attributes)
	s.Cleanup(func() { s.exec("DROP ROLE " + s.database) })
	return s.database
}

func TestRefusedLoginEndsOnlyTheFirstWait(t *testing.T) {
	test(t, func(s *stage) {
		for dsn, state := range map[string]string{"user=secret password=wrong": "28P01", "user=nobody": "28000", "dbname=missing": "3D000"} {
			s.leases = s.open(dsn)
			s.equal(sqlstate(s.run("login", forever)), state)
		}
		role := s.role("")
		s.leases = s.open("user=" + role)
		s.is(s.run("login", forever), nil)
		s.leases.Close()
		s.exec("ALTER ROLE " + role + " NOLOGIN")
		later := start(func() error { return s.run("login", forever) })
		s.awaitLog(`could not acquire lease "login"`)
		s.exec("ALTER ROLE " + role + " LOGIN")
		s.is(<-later, nil)
	})
}

func TestConnectorIsAskedForEachPassword(t *testing.T) {
	test(t, func(s *stage) {
		passwords := make(chan string, 1)
		s.leases = must(lease.OpenConnector(stdlib.GetConnector(*must(pgx.ParseConfig(s.dsn + "user=secret")),
			stdlib.OptionBeforeConnect(func(_ context.Context, config *pgx.ConnConfig) error {
				config.Password = <-passwords
				return nil
			}))))
		passwords <- "expired"
		s.equal(sqlstate(s.run("job")), "28P01")
		passwords <- "right"
		s.is(s.run("job"), nil)
	}, "pgx/v5")
}

// testSources runs the body for each way to make a Leases. borrowed counts the connections that a pool of four has lent.
func testSources(t *testing.T, body func(s *stage, borrowed func() int)) {
	t.Parallel()
	const name = "application_name=pg_lease "
	none := func() int { return 0 }
	source := func(title string, body func(*stage), drivers ...string) {
		t.Run(title, func(t *testing.T) { test(t, body, drivers...) })
	}
	source("Open", func(s *stage) { body(s, none) })
	source("connector", func(s *stage) {
		s.leases = must(lease.OpenConnector(must(pq.NewConnector(s.dsn+name)), lease.Log(s.note)))
		body(s, none)
	}, "postgres")
	source("DB", func(s *stage) {
		pool := s.pool(name)
		pool.SetMaxOpenConns(4)
		pool.SetMaxIdleConns(4)
		s.leases = must(lease.OpenDB(pool, lease.Log(s.note)))
		body(s, func() int { return pool.Stats().InUse })
	})
	source("pgxpool", func(s *stage) {
		pool := s.pgxpool(name + "pool_max_conns=4")
		s.leases = must(lease.OpenConnector(stdlib.GetPoolConnector(pool), lease.Log(s.note)))
		body(s, func() int { return int(pool.Stat().AcquiredConns()) })
	}, "pgx/v5")
}

func TestEachConnectionGoesBackAfterErrorsAndWaits(t *testing.T) {
	testSources(t, func(s *stage, borrowed func() int) {
		held := s.hold("job", time.Minute)
		for range 5 {
			s.equal(sqlstate(s.run("")), "22023")
			s.is(s.run("job", lease.Wait(10*time.Millisecond)), lease.ErrNotAcquired)
			ctx, giveUp := context.WithCancel(background)
			waiter := start(func() error { return s.leases.Run(ctx, "job", time.Minute, idle, forever) })
			s.awaitWaiters(1)
			giveUp()
			s.is(<-waiter, context.Canceled)
			s.awaitWaiters(0)
		}
		s.is(held.end(nil), nil)
		s.until(func() bool { return borrowed() == 0 })
		s.equal(s.state("job"), "free")
	})
}

func TestWaitsLeaveAConnectionForReleases(t *testing.T) {
	testSources(t, func(s *stage, _ func() int) {
		waiters := make(map[*job]<-chan error)
		for i := range 6 {
			held := s.hold(fmt.Sprint(i), time.Hour)
			waiters[&held] = start(func() error { return s.run(held.Name, lease.Wait(patience)) })
		}
		s.await("SELECT count(*) > 0 FROM lease_waiters WHERE kind = 'acquire' AND (pid IS NOT NULL OR $1)", isHosted)
		for held, waiter := range waiters {
			s.is(held.end(nil), nil)
			s.is(<-waiter, nil)
		}
	})
}

func TestRunWithKeepSurvivesEndedIdleConnectionsInSilence(t *testing.T) {
	testSources(t, func(s *stage, _ func() int) {
		held := s.hold("outer", time.Minute)
		s.is(held.end(s.run("inner")), nil)
		s.disconnect()
		s.is(s.run("job", lease.Keep(time.Hour)), nil)
		s.equal(s.state("job")+s.log(), "cooling")
	})
}

func TestReadOnlyConnectionIsNotKept(t *testing.T) {
	testSources(t, func(s *stage, _ func() int) {
		must(admin.Exec("ALTER DATABASE " + s.database + " SET default_transaction_read_only = on"))
		s.equal(sqlstate(s.run("job")), "25006")
		must(admin.Exec("ALTER DATABASE " + s.database + " RESET ALL"))
		s.is(s.run("job"), nil)
	})
}

func TestLeaseIsRenewedWhileTheWorkExhaustsThePool(t *testing.T) {
	test(t, func(s *stage) {
		pool := s.pgxpool("pool_max_conns=2")
		s.leases = must(lease.OpenDB(stdlib.OpenDBFromPool(pool)))
		held := s.hold("job", 6*time.Second)
		defer must(pool.Acquire(background)).Release()
		s.equal(pool.Stat().AcquiredConns(), "2")
		s.awaitRenewal("job")
		s.is(held.end(nil), nil)
		s.equal(s.state("job"), "free")
	}, "pgx/v5")
}

func TestUserTimeoutOfAURLWins(t *testing.T) {
	test(t, func(s *stage) {
		silent := must(net.Listen("tcp", "127.0.0.1:0"))
		defer silent.Close()
		for _, query := range []string{"connect_timeout=1", "application_name=a&connect_timeout=1&sslmode=disable"} {
			s.use(lease.Open(s.driver, fmt.Sprintf("postgres://%s/jobs?%s", silent.Addr(), query)))
			ctx, cancel := context.WithTimeout(background, 9*time.Second) // the library would wait for 10 s
			defer cancel()
			err := s.leases.Run(ctx, "job", time.Hour, idle)
			s.is(ctx.Err(), nil)
			s.contains(err, "timeout")
		}
		s.use(lease.Open(s.driver, "postgres:///"+s.database+"?application_name=mine"))
		s.is(s.run("job"), nil)
		s.equal(s.query("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'mine'"), "1")
	})
}

// slowAddress returns the settings for a way to the server on which each login takes that long.
func (s *stage) slowAddress(delay time.Duration) string {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	s.Cleanup(func() { listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			time.AfterFunc(delay, func() {
				defer client.Close()
				server := must(net.Dial("tcp", net.JoinHostPort(os.Getenv("PGHOST"), os.Getenv("PGPORT"))))
				defer server.Close()
				go io.Copy(client, server)
				io.Copy(server, client)
			})
		}
	}()
	return fmt.Sprintf("port=%d ", listener.Addr().(*net.TCPAddr).Port)
}

func TestConnectTimeoutGivesALoginMoreThanTenSeconds(t *testing.T) {
	test(t, func(s *stage) {
		dsn := s.dsn + s.slowAddress(11*time.Second) + "connect_timeout=60"
		var results []<-chan error
		for i, leases := range []*lease.Leases{
			must(lease.Open("pgx/v5", dsn)),
			must(lease.Open("postgres", dsn)),
			must(lease.OpenConnector(stdlib.GetConnector(*must(pgx.ParseConfig(dsn))))),
			must(lease.OpenConnector(must(pq.NewConnector(dsn)))),
			must(lease.OpenWith("pgx/v5", dsn, lease.Fallback(s.pool(dsn)))),
		} {
			defer leases.Close()
			results = append(results, start(func() error {
				return leases.Run(background, fmt.Sprint(i), time.Minute, idle, lease.Wait(time.Second))
			}))
		}
		for _, result := range results {
			s.is(<-result, nil)
		}
	}, "pgx/v5")
}

func TestRecordOfARunNeedsNoSetConfig(t *testing.T) {
	testSources(t, func(s *stage, _ func() int) {
		s.exec("CREATE EXTENSION pg_stat_statements")
		s.is(s.run("job", lease.Once("key")), nil)
		s.equal(s.query(`SELECT array_agg(query ~ 'set_config') FROM pg_stat_statements JOIN pg_database ON oid = dbid
			WHERE datname = current_database() AND query ~ 'lease_run_finish\('`), "{f}")
	})
}

// A slowCancel delays the answer to a cancel request, and counts the open ones.
type slowCancel struct {
	net.Conn
	open, sent *atomic.Int64
}

func (c slowCancel) Write(data []byte) (int, error) {
	const code = 80877102
	if len(data) >= 16 && binary.BigEndian.Uint32(data[4:]) == code {
		c.sent.Add(1)
		c.open.Add(1)
		defer c.open.Add(-1)
		time.Sleep(300 * time.Millisecond)
	}
	return c.Conn.Write(data)
}

func TestCloseWaitsForTheCancelRequestOfTheDriver(t *testing.T) {
	test(t, func(s *stage) {
		var open, sent atomic.Int64
		config := must(pgx.ParseConfig(s.dsn))
		config.DialFunc = func(_ context.Context, network, address string) (net.Conn, error) {
			conn, err := net.Dial(network, address)
			return slowCancel{conn, &open, &sent}, err
		}
		s.use(lease.OpenConnector(stdlib.GetConnector(*config)))
		must(s.begin().Exec("SELECT lease_try('job', 'other', '1 h'); LOCK dist_lock"))
		ctx, cancel := context.WithCancel(background)
		result := start(func() error {
			_, err := s.leases.ReleaseAll(ctx, "other")
			return err
		})
		s.await("SELECT count(*) > 0 FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'")
		cancel()
		s.is(<-result, context.Canceled)
		s.leases.Close()
		s.equal(fmt.Sprint(sent.Load(), open.Load()), "1 0")
	}, "pgx/v5")
}

func TestUnusableSettingsAreRefused(t *testing.T) {
	test(t, func(s *stage) {
		for text, setting := range map[string]lease.Setting{"one connection": lease.Connections(0), "negative": lease.Waits(-1), "lease.Log": lease.Log(nil)} {
			_, err := lease.OpenDB(s.db, setting)
			s.contains(err, text)
		}
		s.db.SetMaxOpenConns(1)
		_, err := lease.OpenDB(s.db)
		s.contains(err, "at least two connections")
	}, "postgres")
}

func TestPgxPreparesOnlyOnAConnectionInSteadyUse(t *testing.T) {
	test(t, func(s *stage) {
		var conn *pgx.Conn
		s.leases = must(lease.OpenConnector(stdlib.GetConnector(*must(pgx.ParseConfig(s.dsn)),
			stdlib.OptionAfterConnect(func(_ context.Context, made *pgx.Conn) error {
				conn = made
				return nil
			}))))
		preparedAfter := func(runs int) (count int) {
			for range runs {
				s.is(s.run("job"), nil)
			}
			s.is(conn.QueryRow(background, "SELECT count(*) FROM pg_prepared_statements", pgx.QueryExecModeExec).Scan(&count), nil)
			return count
		}
		s.equal(preparedAfter(1), "0")
		s.equal(preparedAfter(20), "2")
	}, "pgx/v5")
}

func TestLeasesForEachJobThatAreNeverClosedDoNotFillTheServer(t *testing.T) {
	test(t, func(s *stage) {
		dsn := "user=" + s.role("CONNECTION LIMIT 10")
		s.leases = s.open(dsn)
		running := s.hold("running", time.Minute)
		var all []*lease.Leases
		for range 30 {
			all = append(all, s.open(dsn))
		}
		for _, s.leases = range all {
			s.is(s.run("job"), nil)
		}
		s.is(running.end(nil), nil)
		s.equal(s.log(), "")
	})
}
