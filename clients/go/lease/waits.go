package lease

import (
	"container/list"
	"context"
	"strings"
	"sync"
	"time"
)

// waits lets the waiters for one name form a queue in the process. Only the first of them asks the server.
// The next one then joins the end of the server's queue, so processes take turns.
type waits struct {
	poller *poller

	mutex  sync.Mutex
	queues map[string]*list.List // of channels, each closed when it is the first
}

func newWaits(calls *calls, most int) *waits {
	return &waits{poller: &poller{calls: calls, free: most}, queues: make(map[string]*list.List)}
}

// awaitTurn returns when the lease is the first of its queue. The caller has to leave the queue, also after an error.
func (w *waits) awaitTurn(ctx context.Context, l *Lease, until instant) (leave func(), err error) {
	key, turn := strings.Join(l.Names, "\x00"), make(chan struct{})
	w.mutex.Lock()
	queue, hasOthers := w.queues[key]
	if !hasOthers {
		queue = list.New()
		w.queues[key] = queue
	}
	place := queue.PushBack(turn)
	w.mutex.Unlock()
	if hasOthers {
		timer := time.NewTimer(until - now())
		defer timer.Stop()
		select {
		case <-turn:
		case <-ctx.Done():
			err = ctx.Err()
		case <-timer.C:
			err = l.notAcquired()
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

// wait waits for the lease after a failed try.
// After false without an error, the caller waits again if it has time left.
func (l *Lease) wait(ctx context.Context, until instant) (isHeld bool, err error) {
	waiting, cancel := context.WithTimeout(ctx, until-now())
	defer cancel()
	poller := l.leases.waits.poller
	switch poller.await(waiting, l) {
	case isOver:
		return false, ctx.Err()
	case mayBeGranted:
		if l.mayHold.Store(true); ctx.Err() != nil {
			return false, ctx.Err()
		}
		return l.try(ctx, until) // gets the tokens, or this lease's own error
	}
	defer poller.freeSlot()
	err = l.leases.sessions.with(waiting, l.options.times, func(s *session) (err error) {
		for {
			began := now()
			isHeld, err = l.request(ctx, s, add(clamp(until-began, 0, never), slack), l.waitStatement(until))
			if !hasState(err, "57014") {
				return err
			}
			// A statement_timeout is no outage. The pause only limits the rate of requests.
			if now() >= until || !sleep(waiting.Done(), began+pollPause) {
				return ctx.Err()
			}
		}
	})
	if waiting.Err() != nil && (err == notAsked{errSilent} || err == notAsked{errNoConnection}) {
		return false, ctx.Err() // the wait ended during a login, and the try has had the last answer
	}
	return isHeld, err
}

// supervise cancels a wait on the server when ctx ends. It also ends a wait that the server does not know any more,
// because pgx and poolers notice very late that a server has vanished.
func (l *Lease) supervise(ctx, asking context.Context, end func()) {
	const soon = 5 * time.Second
	usual := clamp(l.options.ttl, soon, 30*time.Second)
	timer := time.NewTimer(usual)
	defer timer.Stop()
	for {
		select {
		case <-asking.Done():
			return
		case <-ctx.Done():
			l.cancelWait(asking)
			return
		case <-timer.C:
		}
		switch mayWait, err := l.leases.calls.ask(ctx, timesFor(soon), l.mayWaitStatement()); {
		case err != nil:
			timer.Reset(soon)
		case mayWait == "false":
			end()
		default:
			timer.Reset(usual)
		}
	}
}

// cancelWait repeats its request, which can overtake the wait. The drivers' own cancel would not let us read the answer.
func (l *Lease) cancelWait(asking context.Context) {
	ctx, cancel := context.WithTimeout(context.Background(), farewell)
	defer cancel()
	for asking.Err() == nil && ctx.Err() == nil {
		_, _ = l.leases.calls.ask(ctx, l.options.times, l.cancelStatement())
		sleep(asking.Done(), now()+farewell/100)
	}
}
