package test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"lease"
	"leasetests/examples"
)

const (
	twoServers = "../../cpp/test/two-servers"
	recovering = "the server grants no leases for another "
)

// A pair is a stage with its own primary and standby. Its db and leases follow the primary.
type pair struct {
	*stage
	standby, primary, folder string // The first two are the ports at the start.
}

func startPair(t *testing.T) *pair {
	servers := exec.Command(twoServers, "sh", "-c", `echo "${PGPORT%,*} ${PGPORT#*,} $TWO_SERVERS"; cat`)
	input, output := must(servers.StdinPipe()), must(servers.StdoutPipe())
	servers.Stderr = os.Stderr
	p := &pair{stage: &stage{T: t, driver: "pgx/v5"}}
	p.is(servers.Start(), nil)
	t.Cleanup(func() { input.Close(); servers.Wait() })
	must(fmt.Fscan(output, &p.standby, &p.primary, &p.folder))
	p.dsn = p.keywords() + "target_session_attrs=read-write "
	p.db, p.leases = p.pool(""), p.open("")
	return p
}

func (p *pair) keywords() string {
	return fmt.Sprintf("dbname=postgres host=127.0.0.1,127.0.0.1 port=%s,%s ", p.standby, p.primary)
}

func (p *pair) promote(how string) {
	command := exec.Command(twoServers, how)
	command.Env, command.Stderr = append(os.Environ(), "TWO_SERVERS="+p.folder), os.Stderr
	p.is(command.Run(), nil)
	p.db = p.pool("")
}

func (p *pair) connect(driver, dsn string) { p.use(lease.OpenWith(driver, dsn, lease.Log(p.note))) }

// The test is not parallel, because it changes the environment.
func TestOfSeveralHostsThePrimaryIsChosenUnlessTheUserChooses(t *testing.T) {
	p, services := startPair(t), filepath.Join(t.TempDir(), "services")
	settings := strings.ReplaceAll(p.keywords(), " ", "\n")
	p.is(os.WriteFile(services, []byte("[plain]\n"+settings+"[chosen]\n"+settings+"target_session_attrs=standby\n"), 0o600), nil)
	t.Setenv("PGSERVICEFILE", services)
	t.Setenv("PGDATABASE", "postgres")
	inQuery := fmt.Sprintf("postgresql:///postgres?host=127.0.0.1,127.0.0.1&port=%s,%s", p.standby, p.primary)
	drivers := []string{"pgx/v5", "pgx/v4", "postgres"}
	expect := func(driver, dsn, state string) {
		t.Helper()
		p.connect(driver, dsn)
		if err := p.run("job"); sqlstate(err) != state {
			t.Errorf("%s with %q: got %v, expected %s", driver, dsn, err, state)
		}
		p.leases.Close()
	}
	for _, driver := range drivers {
		for _, dsn := range []string{p.keywords(), inQuery, "service=plain"} {
			expect(driver, dsn, "<nil>")
		}
		if driver != "postgres" { // lib/pq does not accept this form.
			expect(driver, fmt.Sprintf("postgres://127.0.0.1:%s,127.0.0.1:%s/postgres", p.standby, p.primary), "<nil>")
		}
		for _, dsn := range []string{
			p.keywords() + "target_session_attrs=any", inQuery + "&target_session_attrs=any", "service=chosen",
			"sslmode=prefer application_name=a,b port=" + p.standby,
		} {
			expect(driver, dsn, "25006")
		}
	}
	t.Setenv("PGHOST", "127.0.0.1,127.0.0.1")
	t.Setenv("PGPORT", p.standby+","+p.primary)
	for _, driver := range drivers {
		expect(driver, "", "<nil>")
	}
	t.Setenv("PGTARGETSESSIONATTRS", "any")
	for _, driver := range drivers {
		expect(driver, "", "25006")
	}
}

func TestJobsFollowASwitchoverToTheSecondHost(t *testing.T) {
	t.Parallel()
	p, jobs := startPair(t), map[string]job{}
	for _, driver := range []string{"pgx/v5", "pgx/v4", "postgres"} {
		p.connect(driver, fmt.Sprintf("dbname=postgres host=127.0.0.1,127.0.0.1 port=%s,%s", p.primary, p.standby))
		jobs[driver] = p.hold(driver, 24*time.Second)
	}
	p.promote("switchover")
	for name, held := range jobs {
		p.awaitRenewal(name)
		p.is(held.end(nil), nil)
	}
	p.equal(p.query("SELECT string_agg(DISTINCT state, ' ') FROM leases"), "free")
	p.is(p.run("new"), nil)
}

func TestRecoveryPeriod(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	p.promote("failover")

	// Three schedulers delay their job.
	var ran, skipped atomic.Int64
	for range 3 {
		scheduler := must(gocron.NewScheduler(gocron.WithDistributedLocker(examples.Locker{Leases: p.open("")})))
		must(scheduler.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), gocron.NewTask(func() { ran.Add(1) }),
			gocron.WithName("cron"), gocron.WithEventListeners(gocron.AfterLockError(func(uuid.UUID, string, error) { skipped.Add(1) }))))
		scheduler.Start()
		defer scheduler.Shutdown()
	}

	// Calls with a limit name the period, even from the queue inside the process, and the log does so once.
	config := must(pgxpool.ParseConfig(p.dsn))
	config.ConnConfig.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) { t.Error("the pool logs:", notice.Message) }
	pool := must(pgxpool.NewWithConfig(background, config))
	defer pool.Close()
	for _, leases := range []*lease.Leases{p.leases, must(examples.OpenLeases(pool))} {
		_, err := leases.Acquire(background, "now", time.Minute, lease.Wait(0))
		p.is(err, lease.ErrNotAcquired)
		p.contains(err, `lease "now" was not acquired: `+recovering)
		leases.Close()
	}
	waiter := start(func() error { return p.run("queued", forever) })
	p.awaitWaiters(1)
	p.contains(p.run("queued", lease.Wait(time.Millisecond)), `lease "queued" was not acquired: `+recovering)

	// A delayed job returns its connection to the pool. If it is cancelled in its pause, it uses no attempt.
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	lender := p.pool("")
	p.use(lease.OpenDB(lender, lease.Log(p.note)))
	cancelled := start(func() error {
		return p.leases.Run(ctx, "cancelled", time.Minute, idle, lease.Once("key"), lease.Keep(time.Hour))
	})
	p.awaitLog(`lease "cancelled" is delayed: ` + recovering)
	p.until(func() bool { return lender.Stats().InUse == 0 })
	p.equal(p.query("SELECT lease_recovery_end() IS NOT NULL"), "true")
	p.until(func() bool { return p.state("cancelled") == "held" })
	cancel()
	p.is(<-cancelled, context.Canceled)
	p.until(func() bool { return p.state("cancelled") == "free" })
	p.equal(p.runs(), "")

	p.is(<-waiter, nil)
	p.until(func() bool { return ran.Load()+skipped.Load() == 3 && p.state("cron") == "free" })
	p.equal(ran.Load(), "1")
	p.equal(strings.Count(p.log(), "was not acquired"), "1")
}
