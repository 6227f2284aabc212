package test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"lease"
)

func TestWaitsShareOneEntryOfPgStatStatements(t *testing.T) {
	test(t, func(s *stage) {
		s.leases = s.open("", lease.Waits(1))
		s.exec("CREATE EXTENSION pg_stat_statements")
		for i := range 5 {
			held := s.hold(fmt.Sprint(i), time.Minute)
			waiter := start(func() error { return s.run(held.Name, lease.Wait(patience)) })
			s.awaitWaiters(1)
			s.is(held.end(nil), nil)
			s.is(<-waiter, nil)
		}
		s.equal(s.query(`SELECT array_agg(calls) FROM pg_stat_statements JOIN pg_database ON oid = dbid
			WHERE datname = current_database() AND query ~ '^CALL'`), "{5}")
	})
}

func TestWaitForTheWorksOwnLeaseIsNamedInTheLog(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Minute)
		s.is(s.leases.Run(held.ctx, "job", time.Minute, idle, lease.Wait(time.Millisecond)), lease.ErrNotAcquired)
		s.awaitLog(`the holder of lease "job" is waiting for its own lease: leases are not reentrant, so remove the nested call`)
	}, "pgx/v5")
}

func TestWaitersExcludeEachOtherAndLeaveNoGrantWhenTheyGiveUp(t *testing.T) {
	test(t, func(s *stage) {
		for waits := range 3 {
			leases := s.open("", lease.Waits(waits))
			var inside [3]atomic.Int64
			work := func(_ context.Context, l *lease.Lease) error {
				for _, name := range l.Names {
					defer inside[len(name)-1].Add(-1)
					if inside[len(name)-1].Add(1) > 1 {
						s.Error("two works hold", name)
					}
				}
				time.Sleep(5 * time.Millisecond)
				return nil
			}
			run := func(i int, limit time.Duration) <-chan error {
				return start(func() error {
					ctx, cancel := context.WithTimeout(background, limit)
					defer cancel()
					return leases.Run(ctx, strings.Repeat("x", 1+i%3), time.Hour, work, forever, lease.Also(strings.Repeat("x", 1+i%2)))
				})
			}
			var patient, hasty []<-chan error
			for i := range 12 {
				patient, hasty = append(patient, run(i, patience)), append(hasty, run(i, time.Duration(i)*20*time.Millisecond))
			}
			for i := range patient {
				s.is(<-patient[i], nil)
				if err := <-hasty[i]; err != nil {
					s.is(err, context.DeadlineExceeded)
				}
			}
			leases.Close()
			s.equal(s.query("SELECT count(*) FROM leases WHERE state <> 'free'"), "0")
		}
	})
}

func TestWaiterThatHasSetItsRoleKeepsItsPlaceAndCancels(t *testing.T) {
	test(t, func(s *stage) {
		s.exec("CREATE EXTENSION pg_stat_statements")
		role := s.role("NOINHERIT IN ROLE app")
		s.exec("ALTER ROLE " + role + " SET role = app")
		s.hold("job", time.Hour)
		leases := s.open("user="+role, lease.Waits(1))
		ctx, giveUp := context.WithCancel(background)
		waiter := start(func() error { return leases.Run(ctx, "job", time.Second, idle, forever) })
		s.awaitWaiters(1)
		const place = "SELECT string_agg(pid || ' ' || since, ',') FROM lease_waiters WHERE kind = 'acquire'"
		const hasAsked = "SELECT count(*) > 0" + itsSessions + " AND state = 'idle' AND query ~ $1"
		before := s.query(place)
		s.await(hasAsked, "pg_is_in_recovery")
		time.Sleep(300 * time.Millisecond) // for the library to act on the answer
		s.equal(s.query(place)+s.log(), before)
		giveUp()
		s.is(<-waiter, context.Canceled)
		s.equal(s.query(`SELECT sum(calls) < 50 FROM pg_stat_statements JOIN pg_database ON oid = dbid
			WHERE datname = current_database() AND query ~ 'pg_cancel_backend'`), "true") // about 100 if none has an effect
	})
}

// A deafConn passes on nothing after its server has vanished.
type deafConn struct {
	net.Conn
	silence net.Conn // has the deadlines, but never any data
	isDeaf  func() bool
}

func (c deafConn) Read(data []byte) (int, error) {
	if size, err := c.Conn.Read(data); !c.isDeaf() {
		return size, err
	}
	return c.silence.Read(data)
}

func (c deafConn) SetDeadline(at time.Time) error {
	c.silence.SetDeadline(at)
	return c.Conn.SetDeadline(at)
}

func TestWaitQueuesAgainAfterItsServerHasVanished(t *testing.T) {
	test(t, func(s *stage) {
		var failovers atomic.Int64
		config := must(pgx.ParseConfig(s.dsn))
		config.DialFunc = func(_ context.Context, network, address string) (net.Conn, error) {
			conn, err := net.Dial(network, address)
			silence, _ := net.Pipe()
			before := failovers.Load()
			return deafConn{conn, silence, func() bool { return failovers.Load() > before }}, err
		}
		held, leases := s.hold("job", time.Hour), must(lease.OpenConnector(stdlib.GetConnector(*config), lease.Waits(1), lease.Log(s.note)))
		waiter := start(func() error { return leases.Run(background, "job", 5*time.Second, idle, forever) })
		s.awaitWaiters(1)
		failovers.Add(1)
		s.exec("SELECT pg_terminate_backend(pid, 60000) FROM lease_waiters")
		s.awaitWaiters(1)
		s.is(held.end(nil), nil)
		s.is(<-waiter, nil)
	}, "pgx/v5")
}

// The server sends the token before it commits.
func TestWaitThatEndsWithAFailedCommitStartsNoJob(t *testing.T) {
	test(t, func(s *stage) {
		s.useHostedScript()
		s.exec(`CREATE FUNCTION fail_after_the_wait() RETURNS trigger LANGUAGE plpgsql AS $$
			BEGIN
				IF EXISTS (SELECT FROM public.leases WHERE owner <> 'other') THEN
					PERFORM pg_sleep_until(statement_timestamp() + '5 s');
					RAISE serialization_failure;
				END IF;
				RETURN NULL;
			END $$;
			CREATE CONSTRAINT TRIGGER fail AFTER INSERT OR UPDATE ON lease_internal.gate INITIALLY DEFERRED
			FOR EACH ROW EXECUTE FUNCTION fail_after_the_wait();
			SELECT lease_try('job', 'other', '10 min')`)
		s.leases = s.open("", lease.Waits(1))
		waiter := start(func() error { return s.run("job", lease.Wait(5*time.Second)) })
		s.await("SELECT count(pid) = 1 FROM lease_waiters")
		s.exec("SELECT lease_release('job', 'other')")
		s.is(<-waiter, lease.ErrNotAcquired)
	})
}
