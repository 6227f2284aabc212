package lease

import (
	"container/list"
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	pollPause = time.Second / 10
	pollLimit = 3 * time.Second // then a waiter that had no connection asks for one again
)

// waits lets the waiters for one name form a queue in the process. Only the first of them asks the server.
// The next one then joins the end of the server's queue, so processes take turns.
type waits struct {
	slots   chan struct{} // one for each wait on the server
	polling atomic.Int64  // waiters without a slot

	mutex  sync.Mutex
	queues map[string]*list.List // of channels, each closed when it is the first
}

func newWaits(most int) *waits {
	return &waits{slots: make(chan struct{}, most), queues: make(map[string]*list.List)}
}

// awaitTurn returns when the lease is the first of its queue. The caller has to leave the queue, also after an error.
func (w *waits) awaitTurn(a *acquisition) (leave func(), err error) {
	key, turn := strings.Join(a.Names, "\x00"), make(chan struct{})
	w.mutex.Lock()
	queue, hasOthers := w.queues[key]
	if !hasOthers {
		queue = list.New()
		w.queues[key] = queue
	}
	place := queue.PushBack(turn)
	w.mutex.Unlock()
	if hasOthers {
		timer := time.NewTimer(a.until - now())
		defer timer.Stop()
		select {
		case <-turn:
		case <-a.ctx.Done():
			err = a.ctx.Err()
		case <-timer.C:
			err = a.notAcquired()
		}
	}
	return func() { w.leave(key, place) }, err
}

func (w *waits) leave(key string, place *list.Element) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	queue := w.queues[key]
	wasFirst := queue.Front() == place
	if queue.Remove(place); queue.Len() == 0 {
		delete(w.queues, key)
	} else if wasFirst {
		close(queue.Front().Value.(chan struct{}))
	}
}

// wait follows a failed try. It waits on the server if it gets a slot, and else tries again after a pause. All pauses
// end together, so that the tries share a statement. If they cannot, each waiter adds a millisecond to the pause.
func (a *acquisition) wait() (grant, error) {
	at, slots, pause := now(), a.leases.waits.slots, pollPause
	if at < a.pollsUntil {
		slots = nil
	}
	if polling := a.leases.waits.polling.Add(1); !a.leases.batches.arePossible(at) {
		pause = clamp(time.Duration(polling)*time.Millisecond, pause, never)
	}
	defer a.leases.waits.polling.Add(-1)
	timer := time.NewTimer(clamp(pause-at%pollPause, 0, a.until-at))
	defer timer.Stop()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		return a.waitOnServer()
	case <-timer.C:
		return a.try()
	case <-a.ctx.Done():
		return grant{}, a.ctx.Err()
	}
}

func (a *acquisition) waitOnServer() (got grant, err error) {
	waiting, cancel := context.WithTimeout(a.ctx, a.until-now())
	defer cancel()
	err = a.leases.connections.with(waiting, a.demand(forWait), func(s *session) (err error) {
		for {
			began := now()
			got, err = a.request(s, add(clamp(a.until-began, 0, never), slack), a.waitStatement(a.until))
			if err != nil && began < a.pollsUntil { // it has given way
				return a.ctx.Err()
			}
			if !hasState(err, "57014", "40001") {
				return err
			}
			// A statement_timeout is no outage. The pause only limits the rate of requests.
			if now() >= a.until || !sleep(waiting.Done(), began+pollPause) {
				return a.ctx.Err()
			}
		}
	})
	if isShortage(err) || err == (notAsked{errSilent}) && waiting.Err() != nil { // the try has had the last answer
		a.pollsUntil = now() + pollLimit
		return grant{}, a.ctx.Err()
	}
	return got, err
}

// supervise sends a wait, and returns its answer. It cancels the wait on the server when the context ends, or when a
// call needs the session.
func (a *acquisition) supervise(asking context.Context, end func(), s *session, statement statement) (string, error) {
	lease, isOver, answered := a.Lease, a.ctx.Done(), make(chan result[string], 1)
	if len(s.isWanted) > 0 {
		<-s.isWanted // was for an earlier wait
	}
	go lease.checkWait(asking, end)
	go func() {
		tokens, err := s.ask(asking, never, statement)
		answered <- result[string]{tokens, err}
	}()
	for isCancelled := false; ; {
		select {
		case got := <-answered:
			s.isSpent = isCancelled
			return got.value, got.err
		case <-isOver:
			isOver, isCancelled = nil, true
			go lease.cancelWait(asking)
		case <-s.isWanted:
			a.pollsUntil = now() + farewell + pollLimit
			if isCancelled = !s.cancelNatively(); isCancelled {
				end()
			}
		}
	}
}

// checkWait ends a wait that the server does not know any more, because pgx and poolers notice very late that a server has vanished.
func (l *Lease) checkWait(asking context.Context, end func()) {
	const soon = 5 * time.Second
	usual := clamp(l.options.ttl, soon, 30*time.Second)
	timer := time.NewTimer(usual)
	defer timer.Stop()
	for {
		select {
		case <-asking.Done():
			return
		case <-timer.C:
		}
		switch mayWait, err := l.leases.connections.ask(context.Background(), forCheck, timesFor(soon), l.mayWaitStatement()); {
		case err != nil:
			timer.Reset(soon)
		case mayWait == "false":
			end()
		default:
			timer.Reset(usual)
		}
	}
}

// cancelWait repeats its request, which can overtake the wait. If a context ends, the drivers do not let us read the answer.
func (l *Lease) cancelWait(asking context.Context) {
	ctx, cancel := context.WithTimeout(context.Background(), farewell)
	defer cancel()
	for asking.Err() == nil && ctx.Err() == nil {
		_, _ = l.leases.connections.ask(ctx, forCall, l.options.times, l.cancelStatement())
		sleep(asking.Done(), now()+farewell/100)
	}
}
