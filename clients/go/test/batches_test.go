package test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lease"
)

// crowd makes the call for so many names at once, and expects no error.
func (s *stage) crowd(size int, call func(name string) error) {
	s.Helper()
	var results []<-chan error
	for i := range size {
		results = append(results, start(func() error { return call(fmt.Sprint(oddName, i)) }))
	}
	for _, result := range results {
		s.is(<-result, nil)
	}
}

func TestBatchesGiveEachCallItsOwnAnswer(t *testing.T) {
	test(t, func(s *stage) {
		s.db.SetMaxOpenConns(2)
		s.exec("CREATE EXTENSION pg_stat_statements; SELECT lease_try('held', 'other', '1 h')")
		s.crowd(100, func(name string) error {
			for _, bad := range []string{"", "\xff"} { // the second one fails a whole statement
				if state := sqlstate(s.run(bad)); state[:2] != "22" {
					return fmt.Errorf("name %q gives %s", bad, state)
				}
			}
			if err := s.run("held"); fmt.Sprint(err) != `lease is not available: "held"` {
				return fmt.Errorf("a held lease gives %v", err)
			}
			return s.leases.Run(background, name, time.Hour, func(_ context.Context, l *lease.Lease) error {
				return s.db.QueryRow("SELECT 1 WHERE lease_token($1, $2) = $3", name, l.Owner, l.Token).Scan(new(int))
			})
		})
		s.equal(s.query("SELECT count(*) FROM leases WHERE state = 'free'")+s.log(), "100")
		s.equal(s.query(`SELECT bool_or(query ~ 'lease_try_each') AND bool_or(query ~ 'lease_release_each|SELECT lease_internal.release_async')
			FROM pg_stat_statements JOIN pg_database ON oid = dbid WHERE datname = current_database() AND query !~ 'pg_proc'`), "true")
	}, allDrivers...)
}

func TestGrantOfABatchIsReleasedAfterItsCallerHasLeft(t *testing.T) {
	test(t, func(s *stage) {
		s.needsExtension() // a batch of the hosted script does not wait for the table
		s.is(s.run("first"), nil)
		tx := s.begin()
		must(tx.Exec("LOCK dist_lock"))
		const isBlocked = "SELECT count(*) > 0" + itsSessions + " AND wait_event_type = 'Lock' AND query ~ $1"
		lone := start(func() error { return s.run("lone") })
		s.await(isBlocked, "lease_try")
		ctx, giveUp := context.WithCancel(background)
		hasty := start(func() error { return s.leases.Run(ctx, "hasty", time.Hour, idle) })
		s.await(isBlocked, "lease_try_each")
		giveUp()
		s.is(<-hasty, context.Canceled)
		s.is(tx.Rollback(), nil)
		s.is(<-lone, nil)
		s.await("SELECT count(*) = 1 FROM leases WHERE name = 'hasty' AND state = 'free'")
	})
}
