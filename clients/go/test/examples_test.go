package test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"lease"
	"leasetests/examples"
)

func TestFirstExampleDoesTheJobUnlessAnotherProcessHasIt(t *testing.T) {
	test(t, func(s *stage) {
		program := filepath.Join(s.TempDir(), "report")
		build := exec.Command("go", "build", "-o", program, "../examples/report")
		build.Stderr = os.Stderr
		s.is(build.Run(), nil)
		s.equal(string(must(exec.Command(program).Output())), "page 1\npage 2\npage 3\n")

		s.leases = s.open("dbname=jobs")
		other := s.hold("nightly-report", time.Minute)
		output, err := exec.Command(program).CombinedOutput()
		s.equal(err, "exit status 1")
		s.contains(string(output), "lease is not available: \"nightly-report\"\n")
		s.is(other.end(nil), nil)
	}, "pgx/v5")
}

func (s *stage) makeInvoices() {
	s.exec(`CREATE TABLE invoice AS SELECT generate_series(1, 3) AS id, false AS is_sent;
		CREATE TRIGGER fenced BEFORE UPDATE ON invoice FOR EACH STATEMENT EXECUTE FUNCTION lease_fenced('invoices')`)
}

func TestFencedTransactionWrites(t *testing.T) {
	test(t, func(s *stage) {
		s.makeInvoices()
		s.is(examples.SendInvoices(background, s.leases, s.db), nil)
		s.equal(s.query("SELECT count(*) FROM invoice WHERE is_sent"), "3")
	}, allDrivers...)
}

func TestDailyJobOverPgxpoolCommitsWithItsRun(t *testing.T) {
	test(t, func(s *stage) {
		s.makeInvoices()
		pool := s.pgxpool("pool_max_conns=1")
		s.use(examples.OpenLeases(pool))
		result := start(func() error { return examples.SendInvoicesDaily(background, s.leases, pool) })
		s.until(func() bool { return s.runs() == "succeeded" })
		s.equal(s.query("SELECT count(*) FROM invoice WHERE is_sent"), "3")
		s.is(s.leases.Shutdown(background), nil)
		s.is(<-result, nil)
	}, "pgx/v5")
}

func TestDailyJobIsRecordedBeforeTheProgramExits(t *testing.T) {
	test(t, func(s *stage) {
		s.makeInvoices()
		lock := must(s.db.Begin())
		defer lock.Rollback()
		must(lock.Exec("LOCK invoice"))
		examples.ServeWithInvoices(background, s.leases, s.pgxpool("pool_max_conns=1"), func() {
			s.until(func() bool { return s.runs() == "running" })
		})
		s.contains(s.runs(), "failed")
	}, "pgx/v5")
}

func TestLeaderWaitsAgainAfterALossUntilItsContextEnds(t *testing.T) {
	test(t, func(s *stage) {
		ctx, stop := context.WithCancel(background)
		defer stop()
		lead := func(leads *atomic.Bool) <-chan error {
			leases, leader := s.open(""), examples.Leader{Step: func(context.Context) { leads.Store(true) }}
			return start(func() error {
				defer leases.Close() // waits for the cleanup of a cancelled wait, as a process does before it exits
				return examples.LeadGroup(ctx, leases, leader.Lead)
			})
		}
		var firstLeads, nextLeads atomic.Bool
		first := lead(&firstLeads)
		s.until(firstLeads.Load)
		next := lead(&nextLeads)
		s.awaitWaiters(1)
		s.exec("SELECT lease_break('leader')")
		s.awaitLog(`lost lease "leader": it has expired or was broken`)
		s.until(nextLeads.Load)
		s.awaitWaiters(1)
		stop()
		s.equal(<-first, "context canceled")
		s.equal(<-next, "context canceled")
		s.equal(s.state("leader"), "free")
	})
}

func TestLeaderStepsDownWhenItsSuccessorWaits(t *testing.T) {
	test(t, func(s *stage) {
		var steps atomic.Int64
		leader := examples.Leader{DB: s.db, Step: func(context.Context) { steps.Add(1) }}
		leader.Stopping.Store(true)
		old := start(func() error { return s.leases.Run(background, "leader", time.Minute, leader.Lead) })
		s.until(func() bool { return steps.Load() >= 2 })
		s.is(s.run("leader", lease.Wait(patience)), nil)
		s.is(<-old, nil)
	})
}
