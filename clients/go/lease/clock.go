package lease

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// The clock signals the loss of each lease whose deadline has passed. It runs in the goroutine of its alarm, and never
// calls the driver, so it is on time even if the driver hangs.
type clock struct {
	// The mutex guards leases.
	mutex  sync.Mutex
	leases map[*Lease]struct{}
	alarm  alarm
}

func newClock() *clock {
	c := &clock{leases: make(map[*Lease]struct{})}
	c.alarm.fire = func() {
		for _, l := range c.all() {
			c.alarm.set(l.deadline())
		}
	}
	return c
}

func (c *clock) add(l *Lease) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.leases[l] = struct{}{}
}

func (c *clock) remove(l *Lease) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	delete(c.leases, l)
}

// all returns the leases that are held or awaited.
func (c *clock) all() []*Lease {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return slices.AppendSeq(make([]*Lease, 0, len(c.leases)), maps.Keys(c.leases))
}

// An alarm calls fire in a new goroutine, no later than the earliest time that was set since it last fired. It can fire
// early, so fire must check what is due, and set the alarm again. Any goroutine may set it. The mutex guards at and
// timer.
type alarm struct {
	fire func()

	mutex sync.Mutex
	at    instant // It is 0 while the alarm is not set.
	timer *time.Timer
}

func (a *alarm) set(at instant) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if at == never || a.at != 0 && a.at <= at {
		return
	}
	if a.timer != nil {
		a.timer.Stop()
	}
	from := now()
	left := clamp(at-from, 0, maxSleep)
	a.at = from + left
	a.timer = time.AfterFunc(left, func() {
		a.mutex.Lock()
		a.at = 0
		a.mutex.Unlock()
		a.fire()
	})
}

// sleep waits until that instant. It returns false if done was closed first.
func sleep(done <-chan struct{}, until instant) bool {
	for left := until - now(); left > 0 && !isClosed(done); left = until - now() {
		receive(context.Background(), done, min(left, maxSleep))
	}
	return !isClosed(done)
}

func isClosed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}
