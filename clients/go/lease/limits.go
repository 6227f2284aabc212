package lease

import (
	"context"
	"math"
	"strconv"
	"time"
)

// This file finds out how much of a CONNECTION LIMIT is free. policy.go decides what follows from that.

// unlimited is the value of a CONNECTION LIMIT or pool size that is not set.
const unlimited = math.MaxInt

type limitKind int

const (
	noLimit limitKind = iota
	generousLimit
	tightLimit // See policy.classify for the rule.
)

// A limitCount is the result of one count of the connections. It never changes.
type limitCount struct {
	limit    int // This is the lower CONNECTION LIMIT of the role and the database.
	kind     limitKind
	poolOpen int // The pool had this many connections.
}

func (p *policy) limitKind() limitKind { return p.lastCount.Load().kind }

func (p *policy) ageOfLimit() instant { return now() - instant(p.checkedAt.Load()) }

// count reads the limit, and counts the connections of all processes to decide whether it is tight.
func (p *policy) count(ctx context.Context, s *session) error {
	pool, kind := p.source.pool.stats(), noLimit
	limit, err := queryCatalog(ctx, s, query(sqlConnectionLimit), unlimited)
	if err == nil && limit != unlimited {
		kind, err = p.classify(ctx, s, limit, pool)
	}
	if err == nil {
		p.lastCount.Store(&limitCount{limit, kind, pool.open})
		p.checkedAt.Store(int64(now()))
	}
	return err
}

// classify calls a limit tight if less than half of it would be free with the pool fully connected. If the pool has a
// checkout hook, the limit is tight only if no slot would be free.
//
// The count cannot see the connections that idle processes are about to open, and a refused connection fails a request.
// While the pool is not fully connected, a limit that four such pools would fill is therefore tight too.
func (p *policy) classify(ctx context.Context, s *session, limit int, pool poolStats) (limitKind, error) {
	maxUsage, needed := "50", pool.size-pool.open
	isTooLarge := pool.size > limit/2 || needed > 0 && 4*pool.size >= limit
	if p.source.pool.hasHook {
		maxUsage, isTooLarge, needed = "100", pool.size >= limit, needed+1
	}
	if isTooLarge { // The count could mislead, because after a failover the server lacks the pool's connections.
		return tightLimit, nil
	}
	if !s.isBorrowed { // The connection that counts must not change the result.
		needed--
	}
	if spare, err := queryCatalog(ctx, s, query(sqlFreeSlots, maxUsage), -limit); err != nil || spare < needed {
		return tightLimit, err
	}
	return generousLimit, nil
}

// queryCatalog returns a number, or the default if the number is NULL or the role may not read the catalog.
func queryCatalog(ctx context.Context, s *session, statement statement, byDefault int) (int, error) {
	response, err := s.execute(ctx, statementTimeout, statement)
	if err != nil && !hasState(err, "42501") {
		return 0, err
	}
	if response == "" {
		return byDefault, nil
	}
	return strconv.Atoi(response)
}

// needsRecount reports whether the count is old, or the pool has grown, as those of other processes then probably have.
func (p *policy) needsRecount() bool {
	last := p.lastCount.Load()
	return last.kind != noLimit && (p.ageOfLimit() > limitCheckInterval || p.source.pool.stats().open > last.poolOpen)
}

// recount counts on an idle session, if there is one.
func (c *connections) recount() {
	s := c.takeAny(newRequest(forCheck, defaultTimeouts))
	if s == nil {
		return
	}
	idleSince := s.idleSince
	_ = c.source.policy.count(context.Background(), s) // After an error, the last count remains in force.
	if c.tenures.Load() == 0 {
		s.idleSince = idleSince // Counting would otherwise keep an unused session open forever.
	}
	c.put(s)
}

// poolFillsLimit reports whether the pool is full and takes up the whole limit, so that the server would refuse a connection.
func (p *policy) poolFillsLimit() bool {
	pool := p.source.pool.stats()
	return pool.isFull() && p.lastCount.Load().limit <= pool.size && p.ageOfLimit() <= limitMaxAge
}

// limitHasSpare reports whether the library can have that many own connections while the pool can still connect fully.
// It queries the server, because other processes may share the CONNECTION LIMIT.
func (c *connections) limitHasSpare(ctx context.Context, needed int) bool {
	poolShare, limit := c.source.pool.stats().size, c.source.policy.lastCount.Load().limit
	if poolShare == unlimited {
		poolShare = limit / 2
	}
	if c.source.policy.isInFailureWindow() || needed > limit-poolShare {
		return false
	}
	free, err := strconv.Atoi(c.check(ctx, defaultTimeouts, func(s *session) (string, error) {
		return s.execute(context.Background(), statementTimeout, query(sqlFreeSlots, "100"))
	}))
	return err == nil && free > 0 && free > poolShare-c.source.pool.stats().open
}

// The library opens optional connections only below this percentage of max_connections. Overlap merely saves time, so it
// leaves more slots for the application's pools to grow into.
const (
	maxUsageForWaiters = 50
	maxUsageForOverlap = 25
)

// queryHasSpare returns "true" if the server can spare a connection that the library could do without. It never does
// behind a pooler, whose limit the server does not know.
func queryHasSpare(s *session, maxUsage int, timeout time.Duration) (string, error) {
	if !s.isDirect {
		return "", nil
	}
	return s.execute(context.Background(), timeout, query(sqlHasSpareSlots, strconv.FormatUint(s.announcedPID(), 10), strconv.Itoa(maxUsage)))
}
