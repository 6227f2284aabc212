package lease

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	largestBatch = 64                    // a transaction's usual share of the lock table
	lateLimit    = 20 * time.Millisecond // then a statement no longer holds back the next one
)

// batches sends the tries and releases that arrive during a statement as the next one, with one commit.
// Invariant: a call gets the answer that it would have got alone, or it then asks alone.
type batches struct {
	connections *connections
	singlyTo    atomic.Int64 // the instant until which the server counts as unable to combine

	mutex  sync.Mutex // also for changes and isOpen of each batch
	latest *batch
}

// A batch is open until it has a session. One without changes stands for a lone call.
type batch struct {
	changes     []*change
	isOpen      bool
	begun, done chan struct{}
	callers     atomic.Int64 // that have not seen their answer

	sent   instant
	server *server
	err    error
}

// A change is a try or a release of one lease.
type change struct {
	lease     *Lease
	isRelease bool
	time      time.Duration // ttl or keep
	patience  time.Duration
	demand    demand

	batch     *batch
	answer    string // the token, "1" for a release, "0" for false, "NULL", or ""
	isInDoubt bool   // the batch may have made the change
	isSkipped bool   // the batch has answered NULL, as it does for a locked lease
}

func (b *batches) arePossible(at instant) bool { return at >= instant(b.singlyTo.Load()) }

// make returns the answer of a batch. Or it returns "", and has called alone unless ctx has ended.
func (b *batches) make(ctx context.Context, own *change, alone func()) (answer string) {
	switch {
	case len(own.lease.Names) > 1 || !b.arePossible(own.demand.began):
	case b.join(own):
		answer = b.await(ctx, own)
	default:
		defer close(own.batch.done)
	}
	if answer == "" && ctx.Err() == nil {
		alone()
	}
	return answer
}

// join returns false for a lone call.
func (b *batches) join(own *change) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if before := b.latest; before == nil || !before.isOpen || len(before.changes) == largestBatch {
		b.latest = &batch{begun: make(chan struct{}), done: make(chan struct{})}
		b.latest.isOpen = before != nil && (!isClosed(before.done) || before.callers.Load() > 0)
		if b.latest.isOpen {
			go b.send(b.latest, before, own.demand)
		} else {
			close(b.latest.begun)
		}
	}
	own.batch = b.latest
	if own.batch.isOpen {
		own.batch.changes = append(own.batch.changes, own)
		own.batch.callers.Add(1)
	}
	return own.batch.isOpen
}

// await leaves an open batch at once when ctx ends, and another one after the farewell.
func (b *batches) await(ctx context.Context, own *change) string {
	defer own.batch.callers.Add(-1)
	timer := time.NewTimer(own.patience)
	defer timer.Stop()
	select {
	case <-own.batch.done:
	case <-timer.C:
	case <-ctx.Done():
	}
	answer, err := "", errSilent
	done := own.batch.done
	switch {
	case !isClosed(done) && b.withdraw(own):
		return ""
	case isClosed(done) || ctx.Err() != nil && !sleep(done, now()+farewell):
		answer, err = own.answer, own.batch.err
		own.isSkipped = answer == "NULL"
		if own.isSkipped {
			answer = ""
		}
	default:
		own.lease.lateBatch = done
		b.connections.doubt()
	}
	own.isInDoubt = isUnanswered(err)
	if own.isInDoubt {
		own.lease.mayHold.Store(true)
		own.demand.began, own.demand.isRepeat = now(), isSilence(err)
	}
	return answer
}

// withdraw returns false if the batch is not open any more.
func (b *batches) withdraw(own *change) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if own.batch.isOpen {
		own.batch.changes = without(own.batch.changes, own)
	}
	return own.batch.isOpen
}

// send waits for the statement before, and for its callers, many of which are about to ask again. A full batch does not.
// If the batch gets no session, or the server refuses it, each call goes alone.
func (b *batches) send(own, before *batch, d demand) {
	defer close(own.done)
	<-before.begun
	if !b.isFull(own) && !sleep(before.done, now()+lateLimit) {
		for i := 0; before.callers.Load() > 0 && i < largestBatch; i++ {
			runtime.Gosched()
		}
	}
	close(own.begun)
	defer b.seal(own)
	_ = b.connections.call(context.Background(), d, func(s *session) error {
		b.seal(own)
		if s.server.combines() && len(own.changes) > 0 {
			own.ask(s)
		}
		// A pooler's session can have an older library, and a role can lose its rights.
		if !s.server.combines() || hasState(own.err, "42883", "42501") {
			b.singlyTo.Store(int64(now() + time.Minute))
		}
		return nil
	})
}

func (b *batches) isFull(own *batch) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	return len(own.changes) == largestBatch
}

func (b *batches) seal(own *batch) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	own.isOpen = false
}

// ask gives the statement the longest patience of its calls.
func (b *batch) ask(s *session) {
	var releases, tries []*change
	var patience time.Duration
	for _, c := range b.changes {
		patience = max(patience, c.patience)
		if c.isRelease {
			releases = append(releases, c)
		} else {
			tries = append(tries, c)
		}
	}
	b.sent, b.server = now(), s.server
	answer, err := s.ask(context.Background(), patience, batchStatement(releases, tries))
	answers := elements(answer)
	for i, c := range append(releases, tries...) {
		if err == nil && len(answers) == len(b.changes) {
			c.answer = answers[i]
		}
	}
	b.err = err
}

// without removes the first such item.
func without[T comparable](items []T, item T) []T {
	for i := range items {
		if items[i] == item {
			return append(items[:i], items[i+1:]...)
		}
	}
	return items
}
