package lease

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// A source is what the application has passed: the means to connect, a pool to borrow from, or both.
type source struct {
	connect     *origin
	borrow      *origin
	fallback    *fallback     // if it has both
	isConnector bool          // it connects with the application's connector
	limitsLogin bool          // the connection string has the user's time limit, or one for each of several hosts
	loginTime   time.Duration // for which a call waits for a connection: 10 seconds, or a longer connect_timeout

	hasConnected atomic.Bool
	known        atomic.Pointer[server] // for borrowed connections
}

// An origin has a pool of the application, or makes a new DB for each connection.
type origin struct {
	pool  *sql.DB
	newDB func(timeout time.Duration) (*sql.DB, error)
	usage func() usage // of a pool

	hasHook     bool        // the pool calls the application with the context of each checkout
	hasPanicked atomic.Bool // that hook has panicked, so the library no longer borrows

	// Parameters can take a driver a second round trip, between which a pooler can change the server connection.
	// Literals are safe, but each CALL with literals has an entry of its own in pg_stat_statements.
	inlinesCalls, inlinesWaits bool
}

func sourceOfDSN(name, dsn string) (*source, error) {
	probe, err := sql.Open(name, dsn)
	if err != nil {
		return nil, err
	}
	own := new(origin)
	settings := []string{"client_encoding=UTF8"}
	if os.Getenv("PGAPPNAME") == "" {
		settings = append(settings, "application_name=pg_lease")
	}
	switch {
	case isFrom(probe.Driver(), pgx5Path):
	case isFrom(probe.Driver(), pgx4Path):
		// pgx 4 prepares statements by names that other clients of a pooler use, too.
		settings = append(settings, "statement_cache_mode=describe")
	case isFrom(probe.Driver(), pqPath):
		settings = append(settings, "binary_parameters=yes") // one round trip
		own.inlinesCalls, own.inlinesWaits = true, strings.Contains(dsn, "binary_parameters=no")
	default:
		own.inlinesCalls, own.inlinesWaits = true, true
	}
	dsn = withDefaults(dsn, settings...)
	hasTimeout := os.Getenv("PGCONNECT_TIMEOUT") != ""
	own.newDB = func(timeout time.Duration) (*sql.DB, error) {
		if hasTimeout {
			return sql.Open(name, dsn)
		}
		return sql.Open(name, withDefaults(dsn, fmt.Sprintf("connect_timeout=%d", timeout/time.Second)))
	}
	limitsLogin := hasTimeout || strings.Contains(dsn, "connect_timeout") || strings.Contains(dsn+os.Getenv("PGHOST"), ",")
	return &source{connect: own, limitsLogin: limitsLogin, loginTime: max(tryLimit, timeoutOfDSN(dsn))}, probe.Close()
}

var timeoutSetting = regexp.MustCompile(`.*connect_timeout\s*=\s*'?(\d+)`)

// timeoutOfDSN returns the user's connect_timeout, or 0.
func timeoutOfDSN(dsn string) time.Duration {
	text := os.Getenv("PGCONNECT_TIMEOUT")
	if found := timeoutSetting.FindStringSubmatch(dsn); found != nil {
		text = found[1]
	}
	seconds, _ := strconv.ParseUint(text, 10, 31)
	return time.Duration(seconds) * time.Second
}

func sourceOfConnector(connector driver.Connector) *source {
	made := &origin{inlinesCalls: isFrom(connector.Driver(), pqPath), newDB: func(time.Duration) (*sql.DB, error) {
		return sql.OpenDB(struct{ driver.Connector }{connector}), nil // the struct hides a method Close, which the DB would call
	}}
	if !isOfPgxpool(connector) {
		return &source{connect: made, isConnector: true, loginTime: max(tryLimit, timeoutOfConnector(connector))}
	}
	made.usage = usageOfPgxpool(reflect.ValueOf(connector))
	if made.usage == nil {
		made.usage = unknownUsage
	}
	return &source{borrow: made, loginTime: tryLimit}
}

func originOfPool(pool *sql.DB) *origin {
	connector := member(reflect.ValueOf(pool), "connector")
	read := usageOfPgxpool(connector)
	if read == nil {
		read = func() usage { return usageOfDB(pool) }
	}
	return &origin{pool: pool, usage: read, hasHook: hasCheckoutHook(connector), inlinesCalls: isFrom(pool.Driver(), pqPath)}
}

func (s *source) defaultWaits() int {
	switch {
	case s.connect != nil:
		return usualWaits
	case s.borrow.pool != nil:
		return usageOfDB(s.borrow.pool).waits()
	}
	return 1
}

func (s *source) isScarce() bool { return s.fallback != nil && s.fallback.isScarce() }

// mayFallBack returns whether the pool replaces any login that fails or is slow.
func (s *source) mayFallBack() bool { return s.fallback != nil && !s.borrow.hasPanicked.Load() }

// follow lets a Fallback tell of a new role or limit.
func (s *source) follow(ctx context.Context) {
	if s.fallback != nil {
		s.fallback.follow(ctx)
	}
}

// mayBeStale returns how many connections in a row can have ended while they were idle. The library replaces all of its
// own after the first one, but it cannot empty a pool.
func (s *source) mayBeStale() int {
	const ofPgxpool = 16 // which itself checks those that were idle for a second
	switch {
	case s.borrow == nil:
		return 1
	case s.borrow.pool != nil:
		return s.borrow.pool.Stats().Idle + ofPgxpool
	}
	return ofPgxpool
}

// patience returns how long a call waits for a connection. The library cannot give a connector a time limit for each
// of its hosts. So a try that may be the only one awaits the whole login, unless a Fallback can serve.
func (s *source) patience(d demand) time.Duration {
	if d.mayBeOnlyTry && s.isConnector && s.fallback == nil {
		return s.timeForAllHosts(d.login)
	}
	return s.loginTime
}

func (s *source) timeForAllHosts(timeout time.Duration) time.Duration {
	const hosts = 3
	return max(hosts*timeout, s.loginTime)
}

// shortage returns the error for a call that got no connection in time.
func (s *source) shortage() error {
	if s.connect == nil {
		return errPoolIsFull
	}
	return errNoConnection
}

// logIn opens a connection of our own. The timeout is for each host, in whole seconds.
func (s *source) logIn(timeout time.Duration) (*session, error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.timeForAllHosts(timeout)) // a connector may lack a time limit
	defer cancel()
	if s.limitsLogin {
		ctx = context.Background()
	}
	made, err := s.open(ctx, s.connect, timeout)
	if err != nil || s.fallback == nil {
		return made, err
	}
	made.predatesTightLimit = !s.isScarce()
	if err := s.fallback.examine(ctx, made); err != nil {
		made.end()
		return nil, err
	}
	return made, nil
}

// lend borrows a connection from the application's pool.
func (s *source) lend(ctx context.Context) (*session, error) {
	if s.borrow.hasPanicked.Load() {
		return nil, notAsked{errNoConnection}
	}
	made, err := s.open(ctx, s.borrow, 0)
	if err == errSilent {
		err = errPoolIsFull
	}
	if err != nil {
		return nil, notAsked{err}
	}
	made.isBorrowed = true
	if known := s.known.Load(); known != nil && known.login == made.login() {
		made.server = known
	}
	return made, nil
}

func (s *source) open(ctx context.Context, from *origin, timeout time.Duration) (*session, error) {
	return await(ctx, func() (_ *session, err error) {
		if from.hasHook && s.fallback != nil {
			defer s.fallback.recoverFromHook(&err)
		}
		db := from.pool
		if db == nil {
			db, err = from.newDB(timeout)
			if err != nil {
				return nil, err
			}
		}
		made := &session{source: s, origin: from, db: db, isWanted: make(chan struct{}, 1)}
		made.conn, err = db.Conn(ctx)
		if err != nil {
			made.closeDB()
			return nil, err
		}
		s.hasConnected.Store(true)
		made.pgx, made.idleSince = findPgx(made.conn), now()
		return made, nil
	}, (*session).close)
}

// withDefaults adds settings to a connection string. Those of the user win.
func withDefaults(dsn string, settings ...string) string {
	if !strings.HasPrefix(dsn, "postgres://") && !strings.HasPrefix(dsn, "postgresql://") {
		if dsn != "" && !strings.Contains(dsn, "=") {
			return dsn // a name that stands for a configuration of pgx
		}
		return strings.Join(settings, " ") + " " + dsn // the last of two values counts
	}
	address, query, _ := strings.Cut(dsn, "?")
	for _, setting := range settings { // in a URL, the drivers differ in which of two values counts
		if key, _, _ := strings.Cut(setting, "="); !strings.Contains("&"+query, "&"+key+"=") {
			query = strings.TrimSuffix(setting+"&"+query, "&")
		}
	}
	return address + "?" + query
}
