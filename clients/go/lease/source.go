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
	own            *origin
	pool           *origin
	policy         *policy       // if it has both
	watcher        *roleWatcher  // It is nil without a pool.
	isConnector    bool          // it connects with the application's connector
	hasUserTimeout bool          // the connection string has the user's time limit, or one for each of several hosts
	connectTimeout time.Duration // for which a call waits for a connection: 10 seconds, or a longer connect_timeout

	hasConnected atomic.Bool
	known        atomic.Pointer[server] // for borrowed connections
}

// An origin has a pool of the application, or makes a new DB for each connection.
type origin struct {
	db    *sql.DB
	newDB func(timeout time.Duration) (*sql.DB, error)
	stats func() poolStats // of a pool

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
	hasUserTimeout := hasTimeout || strings.Contains(dsn, "connect_timeout") || strings.Contains(dsn+os.Getenv("PGHOST"), ",")
	return &source{own: own, hasUserTimeout: hasUserTimeout, connectTimeout: max(connectTimeout, timeoutOfDSN(dsn))}, probe.Close()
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
	created := &origin{inlinesCalls: isFrom(connector.Driver(), pqPath), newDB: func(time.Duration) (*sql.DB, error) {
		return sql.OpenDB(struct{ driver.Connector }{connector}), nil // the struct hides a method Close, which the DB would call
	}}
	if !isOfPgxpool(connector) {
		return &source{own: created, isConnector: true, connectTimeout: max(connectTimeout, timeoutOfConnector(connector))}
	}
	created.stats = statsOfPgxpool(reflect.ValueOf(connector), unknownStats)
	return &source{pool: created, connectTimeout: connectTimeout}
}

func originOfPool(pool *sql.DB) *origin {
	connector := member(reflect.ValueOf(pool), "connector")
	stats := statsOfPgxpool(connector, func() poolStats { return statsOfDB(pool) })
	return &origin{db: pool, stats: stats, hasHook: hasCheckoutHook(connector), inlinesCalls: isFrom(pool.Driver(), pqPath)}
}

func (s *source) defaultWaits() int {
	switch {
	case s.own != nil:
		return defaultMaxWaits
	case s.pool.db != nil:
		return statsOfDB(s.pool.db).waits()
	}
	return 1
}

func (s *source) prefersPool() bool { return s.policy != nil && s.policy.prefersPool() }

// mayFallBack returns whether the pool replaces any login that fails or is slow.
func (s *source) mayFallBack() bool { return s.policy != nil && !s.pool.hasPanicked.Load() }

// mayBeStale returns how many connections in a row can have ended while they were idle. The library replaces all of its
// own after the first one, but it cannot empty a pool.
func (s *source) maxStale() int {
	const ofPgxpool = 16 // which itself checks those that were idle for a second
	switch {
	case s.pool == nil:
		return 1
	case s.pool.db != nil:
		return s.pool.db.Stats().Idle + ofPgxpool
	}
	return ofPgxpool
}

// patience returns how long a call waits for a connection. The library cannot give a connector a time limit for each
// of its hosts. So a try that may be the only one awaits the whole login, unless a Fallback can serve.
func (s *source) timeoutFor(req request) time.Duration {
	if req.mayBeOnlyAttempt && s.isConnector && s.policy == nil {
		return s.timeoutForAllHosts(req.connectTimeout)
	}
	return s.connectTimeout
}

func (s *source) timeoutForAllHosts(timeout time.Duration) time.Duration {
	const hosts = 3
	return max(hosts*timeout, s.connectTimeout)
}

// shortage returns the error for a call that got no connection in time.
func (s *source) noConnectionError() error {
	if s.own == nil {
		return errPoolIsFull
	}
	return errNoConnection
}

// logIn opens a connection of our own. The timeout is for each host, in whole seconds.
func (s *source) connect(timeout time.Duration) (*session, error) {
	ctx, cancel := context.WithTimeout(context.Background(), s.timeoutForAllHosts(timeout)) // a connector may lack a time limit
	defer cancel()
	if s.hasUserTimeout {
		ctx = context.Background()
	}
	created, err := s.open(ctx, s.own, timeout)
	if err != nil || s.policy == nil {
		return created, err
	}
	created.predatesTightLimit = !s.prefersPool()
	if err := s.watcher.examine(ctx, created); err != nil {
		created.end()
		return nil, err
	}
	return created, nil
}

// lend borrows a connection from the application's pool.
func (s *source) borrow(ctx context.Context) (*session, error) {
	if s.pool.hasPanicked.Load() {
		return nil, notSent{errNoConnection}
	}
	created, err := s.open(ctx, s.pool, 0)
	if err == errTimedOut {
		err = errPoolIsFull
	}
	if err != nil {
		return nil, notSent{err}
	}
	created.isBorrowed = true
	if known := s.known.Load(); known != nil && known.user == created.user() {
		created.server = known
	}
	return created, nil
}

func (s *source) open(ctx context.Context, from *origin, timeout time.Duration) (*session, error) {
	return await(ctx, func() (_ *session, err error) {
		if from.hasHook && s.policy != nil {
			defer s.policy.recoverFromHook(&err)
		}
		db := from.db
		if db == nil {
			db, err = from.newDB(timeout)
			if err != nil {
				return nil, err
			}
		}
		created := &session{source: s, origin: from, db: db, reclaimed: make(chan struct{}, 1)}
		created.conn, err = db.Conn(ctx)
		if err != nil {
			created.closeDB()
			return nil, err
		}
		s.hasConnected.Store(true)
		created.pgx, created.idleSince = findPgx(created.conn), now()
		return created, nil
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
