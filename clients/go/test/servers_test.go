package test

import (
	"testing"
	"time"

	"lease"
)

func TestExtensionIsFoundAgainInAnotherSchema(t *testing.T) {
	test(t, func(s *stage) {
		s.needsExtension()
		s.is(s.run("job"), nil)
		s.exec("DROP EXTENSION lease CASCADE; CREATE SCHEMA other; CREATE EXTENSION lease SCHEMA other")
		s.equal(sqlstate(s.run("job")), "42883")
		s.is(s.run("job"), nil)
		s.exec("DROP SCHEMA other CASCADE; CREATE EXTENSION lease SCHEMA public")
		s.equal(sqlstate(s.run("job")), "3F000")
		s.is(s.run("job"), nil)
	})
}

func TestFunctionsAreFoundOutsideSearchPathAndNeedNoSetConfig(t *testing.T) {
	test(t, func(s *stage) {
		s.exec("CREATE EXTENSION pg_stat_statements")
		s.leases = s.open("user=app search_path=nowhere")
		s.is(s.run("job"), nil)
		s.equal(s.query(`SELECT count(*) FILTER (WHERE query ~ 'set_config') = 0 AND count(*) > 0
			FROM pg_stat_statements JOIN pg_database ON oid = dbid WHERE datname = current_database() AND userid = 'app'::regrole`), "true")
	})
}

func TestOldServersRenewBesideALockedRowAndRefuseRunsUntilTheirUpdate(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"1.0", "1.1"} {
		t.Run(version, func(t *testing.T) {
			test(t, func(s *stage) {
				s.needsExtension()
				s.exec("DROP EXTENSION lease; CREATE EXTENSION lease VERSION '" + version + "'")
				s.runInsideItsTransaction()
				locked, tx := s.hold("locked", 6*time.Second), s.begin()
				must(tx.Exec("SELECT FROM dist_lock WHERE name = 'locked' FOR UPDATE"))
				s.exec("SELECT lease_try('job', 'other', '0.3 s')")
				held := s.hold("job", 6*time.Second, forever)
				s.awaitRenewal("job")
				<-locked.ctx.Done()
				tx.Rollback()
				s.contains(locked.end(nil), "its row is locked")
				s.is(held.end(nil), nil)

				s.contains(s.run("job", lease.Once("key"), forever), "runs need version 1.2")
				s.exec("ALTER EXTENSION lease UPDATE")
				s.is(s.run("job", lease.Once("key")), nil)
			})
		})
	}
}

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
