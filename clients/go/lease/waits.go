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

const (
	pollPause  = time.Second / 10
	pollLimit  = 3 * time.Second // then a waiter that had no connection asks for one again
	usualWaits = 4
)

const pollingMessage = "further awaited names get no connection: they are tried every 0.1 s, " +
	"without a place in the server's queue; the setting lease.Waits allows more waits on the server"

// waits lets the waiters for one name form a queue in the process. Only the first of them asks the server.
// The next one then joins the end of the server's queue, so processes take turns.
type waits struct {
	slots     chan struct{} // one for each wait on the server
	growth    chan struct{} // lets one waiter at a time ask for a connection beyond the slots, or nil
	fullUntil atomic.Int64  // the instant until which the server counts as having no room for that
	seated    atomic.Int64  // waits on the server
	polling   atomic.Int64  // waiters without a slot
	isNoted   atomic.Bool   // the application knows that names can be polled

	mutex  sync.Mutex
	queues map[string]*list.List // of channels, each closed when it is the first
}

func newWaits(config config, canLogIn bool) *waits {
	w := &waits{slots: make(chan struct{}, config.waits), queues: make(map[string]*list.List)}
	w.isNoted.Store(config.hasWaits)
	if canLogIn && !config.hasWaits {
		w.growth = make(chan struct{}, 1)
	}
	return w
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
	queue.Remove(place)
	if queue.Len() == 0 {
		delete(w.queues, key)
	} else if wasFirst {
		close(queue.Front().Value.(chan struct{}))
	}
}

// wait follows a failed try. It waits on the server if it gets a slot, and else tries again after a pause. All pauses
// end together, so that the tries share a statement. If they cannot, each waiter adds a millisecond to the pause.
func (a *acquisition) wait() (grant, error) {
	w, at, pause := a.leases.waits, now(), pollPause
	slots, growth := w.slots, w.growth
	if at < instant(w.fullUntil.Load()) || len(slots) < cap(slots) {
		growth = nil
	}
	if at < a.pollsUntil {
		slots, growth = nil, nil
	}
	polling := w.polling.Add(1)
	defer w.polling.Add(-1)
	if !a.link.batches.arePossible(at) {
		pause = max(pause, time.Duration(polling)*time.Millisecond)
	}
	timer := time.NewTimer(min(pause-at%pollPause, a.until-at))
	defer timer.Stop()
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		return a.waitOnServer(func() {})
	case growth <- struct{}{}:
		return a.waitBeyondSlots()
	case <-timer.C:
		isSoonServed := growth != nil && at-a.began < time.Second
		if slots != nil && len(slots) == cap(slots) && !isSoonServed && !w.isNoted.Swap(true) {
			a.leases.log.say(pollingMessage)
		}
		return a.try()
	case <-a.ctx.Done():
		return grant{}, a.ctx.Err()
	}
}

// waitBeyondSlots waits on the server if that has room. The next waiter asks when the server counts this connection.
func (a *acquisition) waitBeyondSlots() (grant, error) {
	w := a.leases.waits
	var once sync.Once
	passOn := func() { once.Do(func() { <-w.growth }) }
	defer passOn()
	if now() < instant(w.fullUntil.Load()) {
		return grant{}, nil
	}
	if !a.hasRoom() {
		w.fullUntil.Store(int64(now() + pollLimit))
		return grant{}, nil
	}
	return a.waitOnServer(passOn)
}

// hasRoom returns false behind a pooler, whose limit the server does not know, and after any error.
func (a *acquisition) hasRoom() bool {
	answer := a.link.connections.consult(a.ctx, a.options.times, func(s *session) (string, error) {
		if !s.isDirect {
			return "", nil
		}
		return s.ask(context.Background(), a.options.answer(), query(hasRoom))
	})
	return answer == "true"
}

func (a *acquisition) waitOnServer(onSession func()) (got grant, err error) {
	waiting, cancel := context.WithTimeout(a.ctx, a.until-now())
	defer cancel()
	d := a.demand(forWait)
	d.seat = int(a.leases.waits.seated.Add(1))
	defer a.leases.waits.seated.Add(-1)
	err = a.link.connections.with(waiting, d, func(s *session) (err error) {
		onSession()
		for {
			began := now()
			got, err = a.request(s, add(max(a.until-began, 0), slack), a.waitStatement(a.until))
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
	if isShortage(err) || errors.As(err, &notAsked{}) && isSilence(err) && waiting.Err() != nil { // the try has had the last answer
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
	isCancelled := false
	for {
		select {
		case got := <-answered:
			s.isSpent = isCancelled
			return got.value, got.err
		case <-isOver:
			isOver, isCancelled = nil, true
			go lease.cancelWait(asking)
		case <-s.isWanted:
			a.pollsUntil = now() + farewell + pollLimit
			isCancelled = !s.cancelNatively()
			if isCancelled {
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
		mayWait, err := l.link.connections.ask(context.Background(), forCheck, timesFor(soon), l.mayWaitStatement())
		switch {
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
		_, _ = l.link.connections.ask(ctx, forCall, l.options.times, l.cancelStatement())
		sleep(asking.Done(), now()+farewell/100)
	}
}
