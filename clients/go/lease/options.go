package lease

import (
	"database/sql"
	"errors"
	"math"
	"sort"
	"strings"
	"time"
)

// Forever is a time to Wait without limit.
const Forever time.Duration = math.MaxInt64

// An Option changes how Run or Acquire takes a lease.
type Option func(*options)

type options struct {
	timeouts
	wait, keep time.Duration
	names      []string
	run        runOptions
}

// Wait lets Run wait in the queue for the lease, also while the server restarts. Without it, Run tries once,
// and Acquire waits without limit.
//
// A wait ends with an error if the first connection fails because of a wrong role, password or database. Later it goes
// on until the server accepts them again.
func Wait(limit time.Duration) Option { return func(o *options) { o.wait = limit } }

// Keep keeps other owners out until that time after the grant, also after the release. See also OncePer.
func Keep(after time.Duration) Option { return func(o *options) { o.keep = after } }

// Grace is the time that a step of the work needs to end: the context ends so much earlier. The default
// is a quarter of the ttl, at most 2 seconds.
func Grace(step time.Duration) Option { return func(o *options) { o.grace = step } }

// Also lets Run take more leases together with the first one: all, or none. All are lost as soon as one of them is.
// The names of several Also add up. It needs version 1.1 of the extension.
func Also(names ...string) Option { return func(o *options) { o.names = append(o.names, names...) } }

func (o *options) check() error {
	switch {
	case o.ttl < time.Second:
		return errors.New("the ttl of a lease must be at least one second")
	case o.grace < 0 || o.grace > o.ttl/2:
		return errors.New("the grace of a lease must be between 0 and half of its ttl")
	case o.wait < 0:
		return errors.New("the wait for a lease must not be negative")
	case strings.ContainsRune(strings.Join(o.names, ""), 0):
		return errors.New("the name of a lease must not contain a zero byte")
	}
	return o.run.check(o.names)
}

// sorted returns each name once. All processes lock several leases in this order.
func sorted(names []string) []string {
	sort.Strings(names)
	last := 0
	for _, name := range names {
		if name != names[last] {
			last++
			names[last] = name
		}
	}
	return names[:last+1]
}

// A Setting changes how a Leases uses connections, and what it reports.
type Setting func(*config)

type config struct {
	connections, waits int
	hasWaits           bool // from the application
	log                func(string)
	onEvent            func(Event)
	fallback           *sql.DB
}

// Connections limits the connections for tries and releases. The default is 4. All renewals share one more.
func Connections(most int) Setting { return func(c *config) { c.connections = most } }

// Waits limits the connections that wait on the server, one for each awaited name. Further names are tried every 0.1
// seconds. They have no place in the server's queue, so other processes can overtake them, and a hand-over does not see them.
//
// By default, four names get a connection. Further ones do while the server uses less than half of max_connections,
// unless there is a pooler or a CONNECTION LIMIT. A pool of the application must have connections left for the work
// and the releases. So there the default is a quarter of its SetMaxOpenConns, or 1 if that is not set.
func Waits(most int) Setting { return func(c *config) { c.waits, c.hasWaits = most, true } }

// Fallback names the application's pool, which has the same role. For a pgxpool, pass stdlib.OpenDBFromPool(pool).
//
// The library borrows from the pool under a tight CONNECTION LIMIT: one of which less than half would be free with the
// pool fully connected. It also borrows for a minute after a new connection has failed or taken a second. Borrowed
// connections keep their session state, pass the pool's hooks, and make a pgxpool's Close wait for held leases.
// A pool with BeforeAcquire, PrepareConn or ResetSession is used only if the limit leaves no slot beside it, or the
// server refuses a connection for lack of slots.
//
// The library also follows the pool to another role.
func Fallback(pool *sql.DB) Setting { return func(c *config) { c.fallback = pool } }

// OnEvent passes each grant, renewal, release and loss to that function, one after the other. A goroutine of its own calls
// the function, so it delays no lease. The log tells of a panic, and of events that were dropped because it was too slow.
func OnEvent(receive func(Event)) Setting { return func(c *config) { c.onEvent = receive } }

// Log passes each message to that function instead of the package log. A message is one line about a loss or an outage.
// A goroutine of the library calls the function, for one message after the other.
func Log(write func(message string)) Setting { return func(c *config) { c.log = write } }

func (c *config) check() error {
	switch {
	case c.connections < 1:
		return errors.New("leases need at least one connection")
	case c.waits < 0:
		return errors.New("the number of waits must not be negative")
	case c.log == nil:
		return errors.New("the function for the log must not be nil")
	}
	return nil
}
