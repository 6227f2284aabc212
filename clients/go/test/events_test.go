package test

import (
	"fmt"
	"testing"
	"time"

	"lease"
)

func TestEventsTellEachNameOfATenure(t *testing.T) {
	test(t, func(s *stage) {
		events := make(chan lease.Event, 100)
		s.leases = s.open("", lease.OnEvent(func(event lease.Event) { events <- event }))
		expect := func(held job, kind string) (event lease.Event) {
			s.Helper()
			for _, name := range held.Names {
				for event = <-events; event.Kind == "renewal" && kind != "renewal"; event = <-events {
				}
				s.equal(fmt.Sprintln(event.Kind, event.Name, event.Token, event.Latency > 0), fmt.Sprintln(kind, name, held.Tokens[name], true))
			}
			return event
		}
		held := s.hold("a", 6*time.Second, lease.Also("b"))
		expect(held, "grant")
		expect(held, "renewal")
		s.is(held.end(nil), nil)
		expect(held, "release")

		held = s.hold("a", time.Hour)
		expect(held, "grant")
		waiter := start(func() error { return s.run("a", forever) })
		s.awaitWaiters(1)
		time.Sleep(100 * time.Millisecond)
		s.exec("SELECT lease_break('a')")
		s.is(<-waiter, nil)
		grant, release := <-events, <-events
		s.equal(fmt.Sprintln(grant.Kind, grant.Latency > 100*time.Millisecond, release.Kind), "grant true release\n")
		s.is(held.end(nil), lease.ErrLost)
		s.equal(expect(held, "loss").Latency > 100*time.Millisecond, "true")

		held = s.hold("a", time.Hour)
		expect(held, "grant")
		s.leases.Lose("a")
		expect(held, "loss")
		s.leases.Close()
		s.equal(len(events), "0")
	}, "pgx/v5")
}
