package test

import (
	"testing"
	"time"

	"lease"
)

func TestLoseIsOneEventThatCloseDelivers(t *testing.T) {
	test(t, func(s *stage) {
		var kinds []string
		s.leases = s.open("", lease.OnEvent(func(event lease.Event) { kinds = append(kinds, event.Kind) }))
		s.hold("job", time.Hour)
		s.leases.Lose("job")
		s.leases.Close()
		s.equal(kinds, "[grant loss]")
	}, "pgx/v5")
}
