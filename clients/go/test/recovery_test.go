package test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"lease"
	"leasetests/examples"
)

const recovering = "the server grants no leases for another "

// failsAsInAnOutage checks the error of Run in a recovery period.
func (p *pair) failsAsInAnOutage(err error) {
	p.Helper()
	p.equal(sqlstate(err), "57P03")
	p.contains(err, recovering)
	if _, isRecovering := lease.RecoveryEnd(err); !isRecovering || errors.Is(err, lease.ErrNotAcquired) {
		p.Fatal("the error looks like a busy lease:", err)
	}
}

func TestCallsInARecoveryPeriodNameItAndTheLogDoesSoOnce(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	p.promote("failover")

	config := must(pgxpool.ParseConfig(p.dsn))
	config.ConnConfig.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) { t.Error("the pool logs:", notice.Message) }
	pool := must(pgxpool.NewWithConfig(background, config))
	defer pool.Close()
	for _, leases := range []*lease.Leases{p.leases, must(examples.OpenLeases(pool))} {
		_, err := leases.Acquire(background, "now", time.Minute, lease.Wait(0))
		p.is(err, lease.ErrNotAcquired)
		p.contains(err, `lease "now" was not acquired: `+recovering)
		p.failsAsInAnOutage(leases.Run(background, "now", time.Minute, idle))
		leases.Close()
	}
	p.equal(strings.Count(p.log(), "was not acquired"), "1")
}

func TestWaitsThatBeganBeforeAFailoverFailInItsPeriod(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	p.exec("SELECT lease_try('job', 'other', '1 h')")
	p.awaitStandby()

	// The connector hides the outage, as a pooler does, so that the wait continues without a new attempt.
	var isPromoting sync.RWMutex
	p.use(lease.OpenConnector(stdlib.GetConnector(*must(pgx.ParseConfig(p.dsn)), stdlib.OptionBeforeConnect(func(context.Context, *pgx.ConnConfig) error {
		isPromoting.RLock()
		defer isPromoting.RUnlock()
		return nil
	})), lease.Log(p.note)))
	p.is(p.run("job"), lease.ErrNotAcquired)
	first := start(func() error { return p.run("job", lease.Wait(6*time.Second)) })
	p.awaitWaiters(1)
	behind := start(func() error { return p.run("job", lease.Wait(4*time.Second)) })
	isPromoting.Lock()
	p.promote("failover")
	isPromoting.Unlock()
	p.failsAsInAnOutage(<-behind)
	p.failsAsInAnOutage(<-first)
}

func TestDelayedJobReturnsItsConnectionAndShortensItsKeep(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	p.promote("failover")
	lender := p.pool("")
	p.use(lease.OpenDB(lender, lease.Log(p.note)))
	delayed := start(func() error { return p.run("job", lease.OncePer(time.Hour), lease.Keep(time.Minute)) })
	p.awaitLog(`lease "job" is delayed: ` + recovering)
	called := p.query("SELECT now()::text")
	p.until(func() bool { return lender.Stats().InUse == 0 })
	p.equal(p.query("SELECT lease_recovery_end() IS NOT NULL"), "true")
	p.is(<-delayed, nil)
	p.equal(p.query("SELECT expiry - $1::text::timestamptz BETWEEN '50 s' AND '60.5 s' FROM leases", called), "true")
}

func TestSchedulersOfGocronRunADelayedTickAndTheNextOneOnce(t *testing.T) {
	t.Parallel()
	const step, machines = 4 * time.Second, 3
	p := startPair(t)
	p.promote("failover")
	inPeriod := time.Now().Add(time.Second / 2).Truncate(step).Add(step)
	ticks := gocron.OneTimeJobStartDateTimes(inPeriod, inPeriod.Add(3*step))
	var ended atomic.Int64
	var ran [2]atomic.Int64
	for range machines {
		scheduler := must(gocron.NewScheduler())
		for i, wait := range []time.Duration{0, time.Hour} {
			must(scheduler.NewJob(gocron.OneTimeJob(ticks), gocron.NewTask(func() { ran[i].Add(1); ended.Add(1) }), gocron.WithName(wait.String()),
				gocron.WithDistributedJobLocker(examples.Locker{Leases: p.open(""), Step: step, Wait: wait}),
				gocron.WithEventListeners(gocron.AfterLockError(func(uuid.UUID, string, error) { ended.Add(1) }))))
		}
		scheduler.Start()
		defer scheduler.Shutdown()
	}
	p.awaitLog(`lease "0s" is delayed: ` + recovering)
	p.until(func() bool { return ended.Load() == 2*machines*int64(len(ran)) })
	p.equal([]int64{ran[0].Load(), ran[1].Load()}, "[2 2]")
}
