package lease

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// tasks counts the goroutines that should finish before the process exits. Any goroutine may use it.
type tasks struct{ running atomic.Int64 }

func (t *tasks) start(task func()) {
	t.running.Add(1)
	go func() {
		defer t.running.Add(-1)
		task()
	}()
}

func (t *tasks) wait(until instant) {
	for t.running.Load() > 0 && now() < until {
		time.Sleep(closePollInterval)
	}
}

const mailboxSize = 50_000 // This is enough for the renewal events of many leases, which arrive together.

// A mailbox passes items to a function of the application, which may be slow or blocked. Any goroutine may post. A
// single goroutine delivers, so that a thousand losses do not compete with the callbacks that have to stop.
type mailbox[T any] struct {
	deliver    func(T)
	background *tasks

	// The mutex guards pending, and is not held during a delivery.
	mutex   sync.Mutex
	pending []T // The first item is being delivered.
}

// post never blocks. It returns false if the mailbox is full.
func (m *mailbox[T]) post(item T) bool {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if len(m.pending) >= mailboxSize {
		return false
	}
	m.pending = append(m.pending, item)
	if len(m.pending) == 1 {
		m.background.start(m.drain)
	}
	return true
}

func (m *mailbox[T]) drain() {
	m.mutex.Lock()
	for ; len(m.pending) > 0; m.pending = m.pending[1:] {
		item := m.pending[0]
		m.mutex.Unlock()
		m.deliver(item)
		m.mutex.Lock()
	}
	m.pending = nil
	m.mutex.Unlock()
}

// A backgroundCheck is a goroutine whose result callers wait for, but only briefly. A nil one has finished.
type backgroundCheck struct {
	done         chan struct{}
	awaitedUntil instant // After this, callers continue without the result.
}

func startCheck(timeout time.Duration, check func()) *backgroundCheck {
	c := &backgroundCheck{make(chan struct{}), now() + timeout}
	go func() {
		defer close(c.done)
		check()
	}()
	return c
}

func (c *backgroundCheck) isRunning() bool { return c != nil && !isClosed(c.done) }

// await returns when the check has finished or timed out, or when ctx ends.
func (c *backgroundCheck) await(ctx context.Context) {
	if c.isRunning() {
		receive(ctx, c.done, c.awaitedUntil-now())
	}
}

// receive waits until the channel delivers a value or is closed. It returns false if ctx or the timeout ends first.
func receive[T any](ctx context.Context, from <-chan T, timeout time.Duration) (value T, isReady bool) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case value = <-from:
		return value, true
	case <-timer.C:
	case <-ctx.Done():
	}
	return value, false
}
