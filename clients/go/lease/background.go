package lease

import (
	"sync"
	"sync/atomic"
	"time"
)

// tasks counts the goroutines that should end before the process does.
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
		time.Sleep(time.Millisecond)
	}
}

const mailboxSize = 50_000 // has room for the renewals of many leases, which come together

// A mailbox passes items to a function of the application, which may be slow or blocked. It uses one goroutine, so
// that a thousand losses do not compete with the works that have to stop.
type mailbox[T any] struct {
	deliver    func(T)
	background *tasks

	mutex   sync.Mutex
	pending []T // the first one is being delivered
}

// post never waits. It returns false if the mailbox is full.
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
