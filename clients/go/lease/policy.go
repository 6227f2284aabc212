package lease

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"sync"
	"sync/atomic"
)

// This file decides whether a new session is an own connection or is borrowed from the application's pool. It follows
// the table "Choosing a connection" in doc/internals/libraries.md.

// open returns a new session, unless that would mean waiting for a full pool. After errNoConnection, the caller queues.
func (c *connections) open(ctx context.Context, req request) (*session, error) {
	p := c.source.policy
	switch {
	case c.mustShare(req):
		return nil, errNoConnection
	case c.source.own == nil: // The library can only borrow. Most calls do that from the queue.
		if req.purpose == forWait || req.purpose == forRecord && !c.source.pool.stats().isFull() {
			return c.tryBorrow(ctx, req.purpose)
		}
		return nil, errPoolIsFull
	case p == nil: // The library has no pool.
	case p.prefersPool():
		return c.openPreferringPool(ctx, req)
	// Many waiters could connect at once before a count shows that the limit has become tight. Calls need one more slot.
	case req.purpose == forWait && p.limitKind() == generousLimit && !c.limitHasSpare(ctx, req.waitNumber+1):
		return nil, errNoConnection
	}
	return c.openOwn(ctx, req)
}

// openPreferringPool borrows, unless all connections of the pool are in use, or it provides none in time.
func (c *connections) openPreferringPool(ctx context.Context, req request) (*session, error) {
	pool := c.source.pool.stats()
	switch {
	case req.purpose == forWait && req.waitNumber > pool.waits(): // The waiters have used up their share of the pool.
		if !c.limitHasSpare(ctx, req.waitNumber-pool.waits()) {
			return nil, errNoConnection
		}
	case pool.isFull():
	case c.isUrgent(req): // If connecting has just failed, a checkout is already under way.
		return c.connectOrQueue(ctx, req, !c.hasConnectFailedWithin(refusalWindow))
	default:
		if s, err := c.tryBorrow(ctx, req.purpose); err == nil {
			return s, nil
		}
	}
	return c.openOwn(ctx, req)
}

// openOwn connects. If that fails or is slow, the caller queues, and borrows from there.
func (c *connections) openOwn(ctx context.Context, req request) (*session, error) {
	if req.purpose == forRenewal {
		return c.connectOrQueue(ctx, req, false)
	}
	return c.connect(ctx, req)
}

// limitHasSpare reports whether that many waiters can have own connections while the pool can still connect fully.
// It queries the server, because other processes may share the CONNECTION LIMIT.
func (c *connections) limitHasSpare(ctx context.Context, waits int) bool {
	share, spare := c.source.policy.divideLimit()
	if waits > spare {
		return false
	}
	free, err := strconv.Atoi(c.check(ctx, defaultTimeouts, func(s *session) (string, error) {
		return s.execute(context.Background(), statementTimeout, query(findFreeSlots))
	}))
	return err == nil && free > 0 && free > share-c.source.pool.stats().open
}

// unlimited is the value of a CONNECTION LIMIT or pool size that is not set.
const unlimited = math.MaxInt

type limitKind int

const (
	noLimit limitKind = iota
	generousLimit
	tightLimit // See policy.classify for the rule.
)

// A policy tells when the library prefers the pool of Fallback to its own connections. It exists only if the library
// has both. Any goroutine may call its methods.
//
// A checkout hook may need a value from a request's context, and panic or discard connections without it. A pool with
// such a hook is therefore used only if no connection slot is left, or if connecting fails or is slow.
type policy struct {
	leases    *Leases
	source    *source
	checkedAt atomic.Int64 // This is the instant at which the library last read the limit, or tried to.

	mutex       sync.Mutex // It guards the fields below.
	limit       int        // This is the lower CONNECTION LIMIT of the role and the database.
	kind        limitKind
	openAtCount int     // The pool had this many connections at the last count.
	borrowUntil instant // The connect failure window ends then.
}

// prefersPool reports whether connecting has recently failed or been slow, or the limit is tight. A pool with only one
// connection is left to the application.
func (p *policy) prefersPool() bool {
	p.mutex.Lock()
	hasReason := now() < p.borrowUntil || p.kind == tightLimit
	p.mutex.Unlock()
	return hasReason && p.source.mayFallBack() && p.source.pool.stats().size > 1
}

// noteConnectFailure starts the connect failure window, once the pool has provided a connection instead.
func (p *policy) noteConnectFailure() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.borrowUntil = now() + connectFailureWindow
}

func (p *policy) limitKind() limitKind {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return p.kind
}

func (p *policy) ageOfLimit() instant { return now() - instant(p.checkedAt.Load()) }

// count reads the limit, and counts the connections of all processes to decide whether it is tight.
func (p *policy) count(ctx context.Context, s *session) error {
	pool, kind := p.source.pool.stats(), noLimit
	limit, err := queryCatalog(ctx, s, findLimit, unlimited)
	if err == nil && limit != unlimited {
		kind, err = p.classify(ctx, s, limit, pool)
	}
	if err == nil {
		p.mutex.Lock()
		defer p.mutex.Unlock()
		p.limit, p.kind, p.openAtCount = limit, kind, pool.open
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
	findSpare, needed := findSpareBelowHalf, pool.size-pool.open
	isTooLarge := pool.size > limit/2 || needed > 0 && 4*pool.size >= limit
	if p.source.pool.hasHook {
		findSpare, isTooLarge, needed = findFreeSlots, pool.size >= limit, needed+1
	}
	if isTooLarge { // The count could mislead, because after a failover the server lacks the pool's connections.
		return tightLimit, nil
	}
	if !s.isBorrowed { // The connection that counts must not change the result.
		needed--
	}
	if spare, err := queryCatalog(ctx, s, findSpare, -limit); err != nil || spare < needed {
		return tightLimit, err
	}
	return generousLimit, nil
}

// queryCatalog returns a number, or the default if the number is NULL or the role may not read the catalog.
func queryCatalog(ctx context.Context, s *session, text string, byDefault int) (int, error) {
	response, err := s.execute(ctx, statementTimeout, query(text))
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
	open := p.source.pool.stats().open
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return p.kind != noLimit && (p.ageOfLimit() > limitCheckInterval || open > p.openAtCount)
}

// divideLimit returns the pool's share of the CONNECTION LIMIT, and the number of spare connections next to it.
// A pool without a maximum size gets half of the limit. Nothing is spare while connecting fails.
func (p *policy) divideLimit() (share, spare int) {
	share = p.source.pool.stats().size
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if now() < p.borrowUntil {
		return share, 0
	}
	if share == unlimited {
		share = p.limit / 2
	}
	return share, p.limit - share
}

// poolFillsLimit reports whether the pool is full and takes up the whole limit, so that the server would refuse a connection.
func (p *policy) poolFillsLimit() bool {
	pool := p.source.pool.stats()
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return pool.isFull() && p.limit <= pool.size && p.ageOfLimit() <= limitMaxAge
}

// recoverFromHook turns a panic of the pool's checkout hook into an error, and stops all borrowing. The application
// cannot recover from that panic, because it happens in a goroutine of the library.
func (p *policy) recoverFromHook(err *error) {
	if cause := recover(); cause != nil {
		p.source.pool.hasPanicked.Store(true)
		p.leases.log.warn(fmt.Sprintf("leases no longer borrow from the pool, because its checkout hook panicked: %v", cause))
		*err = errNoConnection
	}
}
