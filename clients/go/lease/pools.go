package lease

import (
	"database/sql"
	"reflect"
	"runtime"
	"strings"
)

// poolStats describes the application's pool at one moment.
type poolStats struct {
	size, inUse int
	turnover
}

// A turnover changes whenever the pool opens or closes a connection.
type turnover struct {
	open   int
	opened int64
}

func (u poolStats) isFull() bool { return u.inUse >= u.size }

// waits returns how many connections waiters may borrow.
func (u poolStats) waits() int {
	if u.size == unlimited {
		return 1
	}
	return u.size / 4
}

func unknownStats() poolStats { return poolStats{size: unlimited} }

func statsOfDB(db *sql.DB) poolStats {
	stats := db.Stats()
	closed := stats.MaxIdleClosed + stats.MaxIdleTimeClosed + stats.MaxLifetimeClosed
	found := poolStats{stats.MaxOpenConnections, stats.InUse, turnover{stats.OpenConnections, int64(stats.OpenConnections) + closed}}
	if found.size == 0 {
		found.size = unlimited
	}
	return found
}

// A pgxpoolStat is a *pgxpool.Stat.
type pgxpoolStat interface {
	MaxConns() int32
	TotalConns() int32
	IdleConns() int32
	NewConnsCount() int64
}

// pgxpoolOf returns the *pgxpool.Pool behind a connector of stdlib.GetPoolConnector, or the zero Value.
func pgxpoolOf(connector reflect.Value) reflect.Value {
	pool := privateOfPgx(connector, "pool")
	if pool.Kind() != reflect.Pointer || pool.IsNil() || !isOfPackage(pool.Type().Elem(), pgxPath) {
		return reflect.Value{}
	}
	return reflect.NewAt(pool.Type().Elem(), pool.UnsafePointer())
}

// hasCheckoutHook reports whether the application has set ResetSession on a pgx connector, or BeforeAcquire or
// PrepareConn on the pgxpool behind it.
func hasCheckoutHook(connector reflect.Value) bool {
	hooks := []reflect.Value{privateOfPgx(connector, "ResetSession")}
	if pool := pgxpoolOf(connector); pool.IsValid() {
		config := callMethods(pool.Interface(), "Config")
		hooks = append(hooks, field(config, "BeforeAcquire"), field(config, "PrepareConn"))
	}
	for _, hook := range hooks {
		if hook.Kind() == reflect.Func && !hook.IsNil() {
			file, _ := runtime.FuncForPC(hook.Pointer()).FileLine(hook.Pointer())
			if !strings.Contains(file, pgxPath) { // The default ResetSession is an empty function in pgx itself.
				return true
			}
		}
	}
	return false
}

// statsOfPgxpool returns a function that reads the statistics of the pgxpool behind a connector. If there is no such
// pool, it returns otherwise.
func statsOfPgxpool(connector reflect.Value, otherwise func() poolStats) func() poolStats {
	pool := pgxpoolOf(connector)
	if !pool.IsValid() {
		return otherwise
	}
	if _, hasStat := callMethods(pool.Interface(), "Stat").(pgxpoolStat); !hasStat {
		return otherwise
	}
	stat := pool.MethodByName("Stat")
	return func() poolStats {
		read := stat.Call(nil)[0].Interface().(pgxpoolStat)
		open := int(read.TotalConns())
		return poolStats{int(read.MaxConns()), open - int(read.IdleConns()), turnover{open, read.NewConnsCount()}}
	}
}
