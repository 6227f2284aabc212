package test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"lease"
)

const oddName = "it's \\ \"$1\" @. {a,NULL} €\n"

func TestAnyNameIsAwaitedRenewedFencedAndReleased(t *testing.T) {
	test(t, func(s *stage) {
		s.exec("SELECT lease_try($1, 'other', '0.5 s')", oddName)
		held := s.hold(oddName, 6*time.Second, forever, lease.Also("NULL"), lease.Keep(time.Hour))
		s.awaitRenewal(oddName)
		tx := s.begin()
		s.is(held.Fence(background, tx), nil)
		s.is(tx.Commit(), nil)
		s.is(held.end(nil), nil)
		s.equal(s.state(oddName)+" "+s.state("NULL"), "cooling cooling")
	}, allDrivers...)
}

func (s *stage) runPanic(name string, options ...lease.Option) (held *lease.Lease) {
	defer func() { s.equal(recover(), "the work fails") }()
	s.leases.Run(background, name, time.Minute, func(_ context.Context, l *lease.Lease) error {
		held = l
		panic("the work fails")
	}, options...)
	return nil
}

func TestPanicReleasesTheLease(t *testing.T) {
	test(t, func(s *stage) {
		s.is(s.runPanic(oddName).Err(), lease.ErrLost)
		s.equal(s.state(oddName), "free")
	})
}

func TestLongestTTLWorksAndEndedContextTakesNoLease(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("longest", 10*365*24*time.Hour)
		s.is(held.end(held.ctx.Err()), nil)
		s.equal(s.leases.Run(held.ctx, "ended", time.Second, idle), "context canceled")
		s.equal(s.state("ended"), "")
	})
}

func TestEachAlsoAddsItsNames(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("c", time.Minute, lease.Also("b"), lease.Also("a", "c"))
		s.equal(held.Names, "[a b c]")
		for _, name := range held.Names {
			s.equal(held.Tokens[name], s.query("SELECT token FROM leases WHERE name = $1 AND owner = $2", name, held.Owner))
		}
		s.equal(s.run("free", lease.Also("b")), `lease is not available: "b", "free"`)
	})
}

func TestNoteKeepsEachCharacterAndNoticesALoss(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("note", time.Minute)
		for _, note := range []string{`it's 40 % \ "$1" @. €`, `{"address": "10.0.0.7:8080"}`, ""} {
			s.is(held.SetNote(held.ctx, s.db, note), nil)
			s.equal(s.query("SELECT note = $1 FROM leases", note), "true")
		}
		s.exec("SELECT lease_break('note')")
		s.equal(held.end(held.SetNote(held.ctx, s.db, "late")), `lost lease "note": it has expired, was broken, or belongs to another role`)
	}, allDrivers...)
}

func TestReleaseAllReturnsTheNamesOrTheErrorOfItsContext(t *testing.T) {
	test(t, func(s *stage) {
		release := func(ctx context.Context, owner string) string {
			names, err := s.leases.ReleaseAll(ctx, owner)
			return fmt.Sprintf("%q %v", names, err)
		}
		const owner = `it's \ dead`
		s.exec("SELECT lease_try('NULL', $1, '1 min'), lease_try($2, $1, '1 min'), lease_try('f', 'f', '1 min')", owner, "a,\"{b}\\\n'€")
		ended, end := context.WithCancel(background)
		end()
		s.equal(release(ended, owner), "[] context canceled")
		must(s.begin().Exec("SELECT lease_fence('f', lease_token('f', 'f'))"))
		short, end := context.WithTimeout(background, 200*time.Millisecond)
		defer end()
		s.equal(release(short, "f"), "[] context deadline exceeded")
		s.equal(release(background, owner), `["NULL" "a,\"{b}\\\n'€"] <nil>`)
		s.equal(release(background, owner), "[] <nil>")
	})
}

func TestEarlyReleaseEndsTheContextAndIsNoLoss(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Minute)
		s.is(held.Release(), nil)
		next := s.hold("job", time.Minute)
		s.is(held.Release(), nil)
		s.is(held.ctx.Err(), context.Canceled)
		s.is(held.end(held.ctx.Err()), nil)
		s.equal(s.log(), "")
		s.equal(s.query("SELECT lease_break('job')"), "true")
		s.is(next.Release(), lease.ErrLost)
		s.is(next.end(nil), lease.ErrLost)
	})
}

func TestShutdownEndsWaitsAndReleasesOnlyAfterTheWork(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Hour)
		waiter := start(func() error { return s.run("job", forever) })
		s.awaitWaiters(1)
		shutdown := start(func() error { return s.leases.Shutdown(background) })
		s.is(<-waiter, lease.ErrClosed)
		<-held.ctx.Done()
		s.equal(errors.Is(s.run("other"), lease.ErrClosed), "true")
		s.equal(s.state("job"), "held")
		s.is(held.end(nil), lease.ErrLost)
		s.is(<-shutdown, nil)
		s.equal(s.state("job"), "free")
		s.await("SELECT count(*) = 0" + itsSessions)
	})
}

func TestCloseLeavesRunningAndLaterWorkAlone(t *testing.T) {
	test(t, func(s *stage) {
		held := s.hold("job", time.Minute)
		s.leases.Close()
		s.is(held.end(nil), nil)
		s.is(s.run("job"), nil)
	})
}
