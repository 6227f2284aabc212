package lease

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const maxBatchSize = 64 // a transaction's usual share of the lock table

// batches sends the tries and releases that arrive during a statement as the next one, with one commit.
// Invariant: a call gets the answer that it would have got alone, or it then asks alone.
type batches struct {
	connections    *connections
	unbatchedUntil atomic.Int64 // the instant until which the server counts as unable to combine

	mutex  sync.Mutex // also for changes and isOpen of each batch
	latest *batch
}

// A batch is open until it has a session. One without changes stands for a lone call.
type batch struct {
	operations  []*operation
	isOpen      bool
	begun, done chan struct{}
	callers     atomic.Int64 // that have not seen their answer

	sent   instant
	server *server
	err    error
}

// A change is a try or a release of one lease.
type operation struct {
	lease     *Lease
	isRelease bool
	duration  time.Duration // ttl or keep
	timeout   time.Duration
	request   request

	batch     *batch
	response  string // the token, "1" for a release, "0" for false, "NULL", or ""
	isInDoubt bool   // the batch may have made the change
	isSkipped bool   // the batch has answered NULL, as it does for a locked lease
}

func (b *batches) arePossible(at instant) bool { return at >= instant(b.unbatchedUntil.Load()) }

// make returns the answer of a batch. Or it returns "", and has called alone unless ctx has ended.
func (b *batches) submit(ctx context.Context, op *operation, alone func()) (response string) {
	switch {
	case len(op.lease.Names) > 1 || !b.arePossible(op.request.began):
	case b.join(op):
		response = b.await(ctx, op)
	default:
		defer close(op.batch.done)
	}
	if response == "" && ctx.Err() == nil {
		alone()
	}
	return response
}

// join returns false for a lone call.
func (b *batches) join(op *operation) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if before := b.latest; before == nil || !before.isOpen || len(before.operations) == maxBatchSize {
		b.latest = &batch{begun: make(chan struct{}), done: make(chan struct{})}
		b.latest.isOpen = before != nil && (!isClosed(before.done) || before.callers.Load() > 0)
		if b.latest.isOpen {
			go b.send(b.latest, before, op.request)
		} else {
			close(b.latest.begun)
		}
	}
	op.batch = b.latest
	if op.batch.isOpen {
		op.batch.operations = append(op.batch.operations, op)
		op.batch.callers.Add(1)
	}
	return op.batch.isOpen
}

// await leaves an open batch at once when ctx ends, and another one after the farewell.
func (b *batches) await(ctx context.Context, op *operation) string {
	defer op.batch.callers.Add(-1)
	timer := time.NewTimer(op.timeout)
	defer timer.Stop()
	select {
	case <-op.batch.done:
	case <-timer.C:
	case <-ctx.Done():
	}
	response, err := "", errTimedOut
	done := op.batch.done
	switch {
	case !isClosed(done) && b.withdraw(op):
		return ""
	case isClosed(done) || ctx.Err() != nil && !sleep(done, now()+cancelTimeout):
		response, err = op.response, op.batch.err
		op.isSkipped = response == "NULL"
		if op.isSkipped {
			response = ""
		}
	default:
		op.lease.lateBatch = done
		b.connections.markSuspect()
	}
	op.isInDoubt = leavesInDoubt(err)
	if op.isInDoubt {
		op.lease.mayHold.Store(true)
		op.request.began, op.request.isRetry = now(), isUnresponsive(err)
	}
	return response
}

// withdraw returns false if the batch is not open any more.
func (b *batches) withdraw(op *operation) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	if op.batch.isOpen {
		op.batch.operations = without(op.batch.operations, op)
	}
	return op.batch.isOpen
}

// send waits for the statement before, and for its callers, many of which are about to ask again. A full batch does not.
// If the batch gets no session, or the server refuses it, each call goes alone.
func (b *batches) send(next, before *batch, req request) {
	defer close(next.done)
	<-before.begun
	if !b.isFull(next) && !sleep(before.done, now()+maxBatchDelay) {
		for i := 0; before.callers.Load() > 0 && i < maxBatchSize; i++ {
			runtime.Gosched()
		}
	}
	close(next.begun)
	defer b.seal(next)
	_ = b.connections.call(context.Background(), req, func(s *session) error {
		b.seal(next)
		if s.server.supportsBatches() && len(next.operations) > 0 {
			next.execute(s)
		}
		if !s.server.supportsBatches() || isFunctionUnavailable(next.err) {
			b.unbatchedUntil.Store(int64(now() + batchRetryInterval))
		}
		return nil
	})
}

func (b *batches) isFull(next *batch) bool {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	return len(next.operations) == maxBatchSize
}

func (b *batches) seal(next *batch) {
	b.mutex.Lock()
	defer b.mutex.Unlock()
	next.isOpen = false
}

// ask gives the statement the longest patience of its calls.
func (b *batch) execute(s *session) {
	var releases, attempts []*operation
	var timeout time.Duration
	for _, op := range b.operations {
		timeout = max(timeout, op.timeout)
		if op.isRelease {
			releases = append(releases, op)
		} else {
			attempts = append(attempts, op)
		}
	}
	b.sent, b.server = now(), s.server
	response, err := s.execute(context.Background(), timeout, batchStatement(releases, attempts))
	responses := elements(response)
	for i, op := range append(releases, attempts...) {
		if err == nil && len(responses) == len(b.operations) {
			op.response = responses[i]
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
