package lease

import (
	"container/list"
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const defaultMaxWaits = 4

// waits queues the waiters for each name inside the process. Only the first one waits on the server, and the next one
// then joins the end of the server's queue, so processes take turns. Each waiter uses it from its own goroutine.
type waits struct {
	slots     chan struct{} // Each waiter that blocks occupies a slot.
	growth    chan struct{} // It lets one waiter at a time request a connection beyond the slots. It is nil if the limit is fixed.
	fullUntil atomic.Int64  // Until this instant, the server is assumed to have no spare connections.
	onServer  atomic.Int64  // This many waiters block on the server.
	polling   atomic.Int64  // This many waiters are polling or looking for a slot.
	isChosen  bool          // The application has passed Waits, so waiters block even where they would otherwise poll.

	// The mutex guards queues and its lists.
	mutex  sync.Mutex
	queues map[string]*list.List // Each element is a channel that is closed when it reaches the front.
}

func newWaits(config config, canConnect bool) *waits {
	w := &waits{slots: make(chan struct{}, config.waits), queues: make(map[string]*list.List), isChosen: config.hasWaits}
	if canConnect && !config.hasWaits {
		w.growth = make(chan struct{}, 1)
	}
	return w
}

// awaitFront returns when the acquisition is first in its queue. If the wait ends before that, it returns an
// ErrNotAcquired, unless the server may be in a recovery period, which the caller's attempt then has to find out. The
// caller must call leave, even after an error.
func (w *waits) awaitFront(a *acquisition) (leave func(), err error) {
	key, isFirst := strings.Join(a.Names, "\x00"), make(chan struct{})
	w.mutex.Lock()
	queue, hasOthers := w.queues[key]
	if !hasOthers {
		queue = list.New()
		w.queues[key] = queue
	}
	position := queue.PushBack(isFirst)
	w.mutex.Unlock()
	if hasOthers {
		if _, isAtFront := receive(a.ctx, isFirst, a.until-now()); !isAtFront {
			if err = a.ctx.Err(); err == nil && a.leases.recovery.isRuledOut.Load() {
				err = a.notAcquired()
			}
		}
	}
	return func() { w.leave(key, position) }, err
}

func (w *waits) leave(key string, position *list.Element) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	queue := w.queues[key]
	wasFirst := queue.Front() == position
	queue.Remove(position)
	if queue.Len() == 0 {
		delete(w.queues, key)
	} else if wasFirst {
		close(queue.Front().Value.(chan struct{}))
	}
}

// wait runs after a failed attempt. It blocks on the server if it gets a slot, and otherwise polls.
func (a *acquisition) wait() (grant, error) {
	w, at := a.leases.waits, now()
	slots, growth := w.slots, w.growth
	if at < instant(w.fullUntil.Load()) || len(slots) < cap(slots) {
		growth = nil
	}
	if at < a.pollUntil || a.mustPoll(a.responder) {
		slots, growth = nil, nil
	}
	if mayBlock := len(slots) < cap(slots) || len(growth) < cap(growth); !mayBlock && a.place.position == 0 && a.responder.mayPoll(a.Lease) {
		return a.poll() // A pause would let later waiters get ahead.
	}
	w.polling.Add(1)
	defer w.polling.Add(-1)
	timer := time.NewTimer(min(a.nextPoll(at), a.until) - at)
	defer timer.Stop()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		return a.waitOnServer(func() {})
	case growth <- struct{}{}:
		return a.waitBeyondSlots()
	case <-timer.C:
		return a.poll()
	case <-a.ctx.Done():
		return grant{}, a.ctx.Err()
	}
}

// nextPoll aligns the polls without a place too, so that they share a batch. Without batches, each waiter adds a
// millisecond to their interval instead.
func (a *acquisition) nextPoll(at instant) instant {
	if a.responder.mayPoll(a.Lease) {
		return a.place.nextPoll(at)
	}
	delay := pollInterval
	if !a.components.batches.arePossible(at) {
		delay = max(delay, time.Duration(a.leases.waits.polling.Load())*pollIntervalPerWaiter)
	}
	return at - at%pollInterval + delay
}

func (a *acquisition) poll() (grant, error) {
	a.isPolling = true
	return a.attempt()
}

// waitBeyondSlots waits on the server if that has spare connections. The next waiter checks only once the server counts
// this connection.
func (a *acquisition) waitBeyondSlots() (grant, error) {
	w := a.leases.waits
	freeGrowth := sync.OnceFunc(func() { <-w.growth })
	defer freeGrowth()
	if now() < instant(w.fullUntil.Load()) {
		return grant{}, nil
	}
	if !a.hasSpareConnections() {
		w.fullUntil.Store(int64(now() + spareCheckInterval))
		return grant{}, nil
	}
	return a.waitOnServer(freeGrowth)
}

// hasSpareConnections returns false after any error.
func (a *acquisition) hasSpareConnections() bool {
	response := a.components.connections.check(a.ctx, a.options.timeouts, func(s *session) (string, error) {
		return queryHasSpare(s, maxUsageForWaiters, a.options.attemptTimeout())
	})
	return response == "true"
}

// waitOnServer calls lease_acquire. If it gets no connection, it returns an empty grant, and the waiter polls for a
// while.
func (a *acquisition) waitOnServer(onSession func()) (got grant, err error) {
	waiting, cancel := context.WithTimeout(a.ctx, a.until-now())
	defer cancel()
	req := a.newRequest(forWait)
	req.waitNumber = int(a.leases.waits.onServer.Add(1))
	defer a.leases.waits.onServer.Add(-1)
	err = a.components.connections.with(waiting, req, func(s *session) (err error) {
		if err := a.checkMayBlock(s); err != nil {
			return err
		}
		onSession()
		a.place.position = 0 // The wait replaces the place.
		for {
			began := now()
			got, err = a.send(s, add(max(a.until-began, 0), waitSlack), a.waitStatement(a.until))
			got.followsCancel = began < a.pollUntil // The waiter has returned its session to a call.
			if err != nil && got.followsCancel {
				return a.ctx.Err()
			}
			if !hasState(err, "57014", "40001") {
				return err
			}
			// A statement_timeout is not an outage. The delay only limits the rate of retries.
			if now() >= a.until || !sleep(waiting.Done(), began+pollInterval) {
				return a.ctx.Err()
			}
		}
	})
	if isOutOfConnections(err) || errors.As(err, &notSent{}) && isUnresponsive(err) && waiting.Err() != nil { // The result of the last attempt stands.
		a.pollUntil = now() + spareCheckInterval
		return grant{}, a.ctx.Err()
	}
	return got, err
}

// checkMayBlock rejects a session behind a pooler. The attempt can have gone directly to the server nevertheless, for
// example if only the Fallback uses the pooler.
func (a *acquisition) checkMayBlock(s *session) error {
	if s.server.origin != s.origin {
		if err := s.identify(context.Background(), a.options.attemptTimeout()); err != nil {
			return notSent{err}
		}
	}
	if a.mustPoll(s.server) {
		return notSent{errNoConnection}
	}
	return nil
}

// supervise sends a wait and returns its response. It cancels the wait on the server when the context ends, or when a
// call needs the session.
func (a *acquisition) supervise(statementCtx context.Context, end func(), s *session, statement statement) (string, error) {
	lease, isOver, responses := a.Lease, a.ctx.Done(), make(chan callResult[string], 1)
	if len(s.reclaimed) > 0 {
		<-s.reclaimed // This request was meant for an earlier waiter.
	}
	go lease.checkWait(statementCtx, end)
	go func() {
		tokens, err := s.execute(statementCtx, never, statement)
		responses <- callResult[string]{tokens, err}
	}()
	isCancelled := false
	for {
		select {
		case got := <-responses:
			s.mustDiscard = isCancelled
			return got.value, got.err
		case <-isOver:
			isOver, isCancelled = nil, true
			go lease.cancelWait(statementCtx)
		case <-s.reclaimed:
			a.pollUntil = now() + cancelTimeout + spareCheckInterval
			isCancelled = !s.cancelNatively()
			if isCancelled {
				end()
			}
		}
	}
}

// checkWait ends a wait that the server no longer knows, because pgx and poolers are very slow to notice that a server
// has vanished.
func (l *Lease) checkWait(statementCtx context.Context, end func()) {
	interval := clamp(l.options.ttl, minWaitCheckInterval, maxWaitCheckInterval)
	for delay := interval; ; {
		if _, hasEnded := receive(context.Background(), statementCtx.Done(), delay); hasEnded {
			return
		}
		mayWait, err := l.components.connections.execute(context.Background(), forCheck, timeoutsFor(minWaitCheckInterval), query(sqlMayBeWaiting, l.tag))
		delay = interval
		if err != nil {
			delay = minWaitCheckInterval
		} else if mayWait == "false" {
			end()
		}
	}
}

// cancelWait cancels a wait from another session, because the drivers discard the response if a context is cancelled.
// It retries, because the cancellation can reach the server before the wait does.
func (l *Lease) cancelWait(statementCtx context.Context) {
	ctx, cancel := context.WithTimeout(context.Background(), cancelTimeout)
	defer cancel()
	for statementCtx.Err() == nil && ctx.Err() == nil {
		_, _ = l.components.connections.execute(ctx, forCall, l.options.timeouts, query(sqlCancelWait, l.tag))
		sleep(statementCtx.Done(), now()+cancelRetryInterval)
	}
}
