package lease

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"math"
	"os"
	"reflect"
	"strings"
	"sync/atomic"
	"time"
)

// A source makes connections, or borrows them from the application.
type source struct {
	pool      *sql.DB          // of the application, or
	connector driver.Connector // of the application, or
	name, dsn string           // for sql.Open
	lends     bool             // a connection that is closed goes back to a pool

	// Parameters can take a driver a second round trip, between which a pooler can change the server connection.
	// Literals are safe, but each CALL with literals has an entry of its own in pg_stat_statements.
	inlinesCalls, inlinesWaits bool

	hasConnected atomic.Bool
	known        atomic.Pointer[server] // for borrowed connections
	pgx          pgx
}

func sourceOfDSN(name, dsn string) (*source, error) {
	pool, err := sql.Open(name, dsn)
	if err != nil {
		return nil, err
	}
	made := &source{name: name}
	settings := []string{"client_encoding=UTF8"}
	if os.Getenv("PGAPPNAME") == "" {
		settings = append(settings, "application_name=pg_lease")
	}
	switch {
	case isFrom(pool.Driver(), pgx5Path):
	case isFrom(pool.Driver(), pgx4Path):
		// pgx 4 prepares statements by names that other clients of a pooler use, too.
		settings = append(settings, "statement_cache_mode=describe")
	case isFrom(pool.Driver(), pqPath):
		settings = append(settings, "binary_parameters=yes") // one round trip
		made.inlinesCalls, made.inlinesWaits = true, strings.Contains(dsn, "binary_parameters=no")
	default:
		made.inlinesCalls, made.inlinesWaits = true, true
	}
	made.dsn = withDefaults(dsn, settings...)
	return made, pool.Close()
}

func sourceOfConnector(connector driver.Connector) *source {
	// The struct hides a method Close, which sql.DB would call.
	return &source{connector: struct{ driver.Connector }{connector}, lends: isOfPgxpool(connector), inlinesCalls: isFrom(connector.Driver(), pqPath)}
}

func sourceOfPool(pool *sql.DB) *source {
	return &source{pool: pool, lends: true, inlinesCalls: isFrom(pool.Driver(), pqPath)}
}

func (s *source) defaultWaits() int {
	switch {
	case !s.lends:
		return math.MaxInt
	case s.pool != nil && s.pool.Stats().MaxOpenConnections > 0:
		return s.pool.Stats().MaxOpenConnections / 4
	}
	return 1
}

// mayBeStale returns how many connections in a row can have ended while they were idle. The library closes all of its
// own after the first one, but it cannot empty a pool.
func (s *source) mayBeStale() int {
	const ofPgxpool = 16 // which itself checks those that were idle for a second
	switch {
	case !s.lends:
		return 1
	case s.pool != nil:
		return s.pool.Stats().Idle + ofPgxpool
	}
	return ofPgxpool
}

func (s *source) connect(ctx context.Context, t times) (*session, error) {
	made := &session{source: s, isBorrowed: s.lends}
	if s.lends {
		made.server = s.known.Load()
	}
	if s.name == "" { // the application's settings may lack a time limit, and may name several hosts
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, 3*t.connect())
		defer cancel()
	}
	_, err := await(ctx, func() (*session, error) { return made, s.open(ctx, made, t.connect()) }, (*session).close)
	if err == errSilent && s.lends {
		err = errNoConnection
	}
	if err != nil {
		return nil, notAsked{err}
	}
	s.hasConnected.Store(true)
	made.findPgx()
	return made, nil
}

// open gives the session its connection. The timeout is in whole seconds.
func (s *source) open(ctx context.Context, made *session, timeout time.Duration) (err error) {
	switch {
	case s.pool != nil:
		made.conn, err = s.pool.Conn(ctx)
		return err
	case s.connector != nil:
		made.ownPool = sql.OpenDB(s.connector)
	default:
		dsn := s.dsn
		if os.Getenv("PGCONNECT_TIMEOUT") == "" {
			dsn = withDefaults(dsn, fmt.Sprintf("connect_timeout=%d", timeout/time.Second))
		}
		if made.ownPool, err = sql.Open(s.name, dsn); err != nil {
			return err
		}
	}
	if made.conn, err = made.ownPool.Conn(ctx); err != nil {
		made.ownPool.Close()
	}
	return err
}

// Parts of the import paths of the drivers
const (
	pgx4Path = "/pgx/v4/"
	pgx5Path = "/pgx/v5/"
	pqPath   = "/lib/pq"
)

// isFrom returns whether the type of a value is from that package.
func isFrom(value any, path string) bool {
	found := reflect.Indirect(reflect.ValueOf(value))
	return found.IsValid() && strings.Contains(found.Type().PkgPath(), path)
}

// withDefaults adds settings to a connection string. Those of the user win.
func withDefaults(dsn string, settings ...string) string {
	switch {
	case dsn == "":
		return strings.Join(settings, " ")
	case strings.Contains(dsn, "://"): // the first of two values counts
		separator := "?"
		if strings.Contains(dsn, "?") {
			separator = "&"
		}
		return dsn + separator + strings.Join(settings, "&")
	case strings.Contains(dsn, "="): // the last one counts
		return strings.Join(settings, " ") + " " + dsn
	}
	return dsn // a name that stands for a configuration of pgx
}
