package test

import (
	"os"
	"testing"
	"time"

	"lease"
)

// useHostedScript replaces the extension, and starts counting statements.
func (s *stage) useHostedScript() {
	if !isHosted {
		s.exec("DROP EXTENSION lease")
		s.exec(string(must(os.ReadFile("../../../sql/lease-hosted-plain.sql"))))
	}
	s.exec("CREATE EXTENSION pg_stat_statements")
}

func (s *stage) asyncReleases() string {
	return s.query(`SELECT coalesce(sum(calls), 0) FROM pg_stat_statements JOIN pg_database ON oid = dbid
		WHERE datname = current_database() AND query ~ '^SELECT.*release_async\('`)
}

func TestHostedReleaseIsAsynchronousWithEveryDriver(t *testing.T) {
	test(t, func(s *stage) {
		s.useHostedScript()
		s.is(s.run(oddName), nil)
		s.is(s.run(oddName, lease.Also("NULL"), lease.Keep(time.Hour), lease.Keep(0)), nil)
		s.is(s.run(oddName, lease.Keep(time.Hour)), nil)
		s.equal(s.asyncReleases(), "2")

		held := s.hold("job", time.Minute, lease.Also("other"))
		s.exec("SELECT lease_break('other')")
		s.is(held.end(nil), lease.ErrLost)
		s.equal(s.state("job"), "free")
	}, allDrivers...)
}

func TestBorrowedConnectionReleasesAsynchronouslyOnlyOutsideATransaction(t *testing.T) {
	test(t, func(s *stage) {
		s.useHostedScript()
		pool := s.pool("")
		s.use(lease.OpenDB(pool))
		s.is(s.run("job"), nil)
		s.equal(s.asyncReleases(), "1")

		must(pool.Exec("BEGIN"))
		s.is(s.run("job"), nil)
		s.equal(s.asyncReleases(), "1")
	}, "postgres") // The pool of pgx discards a connection that is in a transaction.
}

func TestMissingAsynchronousReleaseCostsNoConnection(t *testing.T) {
	test(t, func(s *stage) {
		s.useHostedScript()
		s.leases = s.open("user=" + s.role(""))
		held := s.hold("job", time.Minute)
		s.exec("DROP FUNCTION lease_internal.release_async; ALTER ROLE " + s.database + " NOLOGIN")
		s.is(held.end(nil), nil)
		s.is(s.run("job"), nil)
		s.equal(s.state("job")+s.log(), "free")
	})
}
