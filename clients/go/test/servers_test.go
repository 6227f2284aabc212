package test

import (
	"testing"

	"lease"
)

func TestServerWithoutBatchesAndPeriodsGetsTheOlderCalls(t *testing.T) {
	test(t, func(s *stage) {
		s.needsExtension()
		for _, change := range []string{
			"REVOKE EXECUTE ON FUNCTION lease_try_each FROM PUBLIC",
			"DROP EXTENSION lease; CREATE EXTENSION lease VERSION '1.2'",
		} {
			s.exec(change)
			s.leases = s.open("user=app")
			for _, run := range [][]lease.Option{{lease.Once(oddName)}, {lease.OncePerMonths(1200), lease.Zone("UTC")}} {
				s.is(s.run("job", run...), nil)
				s.is(s.run("job", run...), lease.ErrNotAcquired)
			}
			s.crowd(20, func(name string) error { return s.run(name) })
			s.equal(s.log(), "")
		}
	}, allDrivers...)
}
