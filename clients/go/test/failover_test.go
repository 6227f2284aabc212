package test

import (
	"database/sql"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"lease"
)

const twoServers = "../../cpp/test/two-servers"

var listDrivers = []string{"pgx/v5", "postgres"} // With these, the library chooses among several hosts.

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

func (p *pair) awaitStandby() {
	p.await("SELECT bool_and(replay_lsn >= $1::text::pg_lsn) FROM pg_stat_replication", p.query("SELECT pg_current_wal_lsn()::text"))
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
	expect := func(driver, dsn, state string) {
		t.Helper()
		p.connect(driver, dsn)
		if err := p.run("job"); sqlstate(err) != state {
			t.Errorf("%s with %q: got %v, expected %s", driver, dsn, err, state)
		}
		p.leases.Close()
	}
	for _, driver := range listDrivers {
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
	for _, driver := range listDrivers {
		expect(driver, "", "<nil>")
	}
	t.Setenv("PGTARGETSESSIONATTRS", "any")
	for _, driver := range listDrivers {
		expect(driver, "", "25006")
	}
}

func TestJobsFollowASwitchoverToTheSecondHost(t *testing.T) {
	t.Parallel()
	p, jobs := startPair(t), map[string]job{}
	for _, driver := range listDrivers {
		p.connect(driver, fmt.Sprintf("dbname=postgres host=127.0.0.1,127.0.0.1 port=%s,%s", p.primary, p.standby))
		jobs[driver] = p.hold(driver, 24*time.Second)
	}
	p.promote("switchover")
	for name, held := range jobs {
		p.awaitRenewal(name)
		p.is(held.end(nil), nil)
	}
	p.equal(p.query("SELECT string_agg(DISTINCT state, ' ') FROM leases"), "free")
	p.is(p.run("new", lease.Wait(patience)), nil)
}

// Each Pgpool passes all reads to the standby, so that no host ever claims to be the primary.
const pgpoolSettings = `listen_addresses = '127.0.0.1'
port = %[1]d
socket_dir = '%[2]s'
pcp_listen_addresses = ''
pcp_socket_dir = '%[2]s'
pid_file_name = '%[2]s/pid'
logdir = '%[2]s'
pool_passwd = ''
num_init_children = 8
backend_clustering_mode = 'streaming_replication'
sr_check_user = 'postgres'
backend_hostname0 = '127.0.0.1'
backend_port0 = %[3]s
backend_weight0 = 0
backend_hostname1 = '127.0.0.1'
backend_port1 = %[4]s
backend_weight1 = 1
`

// startPgpool returns the port of a new Pgpool for both servers, and a function that stops it.
func (p *pair) startPgpool() (port int, stop func()) {
	program, err := exec.LookPath("pgpool")
	if err != nil {
		program = "/usr/sbin/pgpool"
	}
	listener, folder := must(net.Listen("tcp", "127.0.0.1:0")), p.TempDir()
	port = listener.Addr().(*net.TCPAddr).Port
	listener.Close()
	file := filepath.Join(folder, "pgpool.conf")
	p.is(os.WriteFile(file, fmt.Appendf(nil, pgpoolSettings, port, folder, p.primary, p.standby), 0o600), nil)
	pgpool := exec.Command(program, "-n", "-f", file, "-F", os.DevNull)
	p.is(pgpool.Start(), nil)
	stop = func() { pgpool.Process.Signal(os.Interrupt); pgpool.Wait() }
	p.Cleanup(stop)
	db := must(sql.Open("pgx/v5", fmt.Sprint("dbname=postgres port=", port)))
	defer db.Close()
	p.until(func() bool {
		var isReadOnly string
		return db.QueryRow("SHOW transaction_read_only").Scan(&isReadOnly) == nil && isReadOnly == "on"
	})
	return port, stop
}

func TestJobsRunIfNoPgpoolClaimsToBeThePrimary(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	first, stopFirst := p.startPgpool()
	second, _ := p.startPgpool()
	runJobs := func() {
		for _, driver := range listDrivers {
			p.connect(driver, fmt.Sprintf("dbname=postgres host=127.0.0.1,127.0.0.1 port=%d,%d", first, second))
			for _, option := range []lease.Option{lease.Also(), lease.Once(uuid.NewString())} {
				p.is(p.run("job", option), nil)
				p.leases.Close() // The next job has to connect again.
			}
		}
	}
	runJobs()
	stopFirst()
	runJobs()
}

func TestFullPrimaryIsNotReplacedByItsStandby(t *testing.T) {
	t.Parallel()
	p := startPair(t)
	p.exec("CREATE ROLE limited LOGIN CONNECTION LIMIT 1")
	full := p.pool("user=limited")
	p.is(full.Ping(), nil)
	p.awaitStandby()
	for _, driver := range []string{"pgx/v5", "postgres"} {
		p.connect(driver, p.keywords()+"user=limited")
		p.equal(sqlstate(p.run("job")), "53300")
	}
}
