package lease

import (
	"context"
	"database/sql"
	"errors"
	"runtime"
	"sync"
	"testing"
	"time"
)

func withoutDriver(ctx context.Context, ttl time.Duration) *Lease {
	noDriver := func(time.Duration) (*sql.DB, error) { return sql.Open("none", "") }
	leases, _ := newLeases(&source{own: &origin{newDB: noDriver}, connectTimeout: connectTimeout}, nil)
	l := newLease(ctx, leases, "job", ttl, nil)
	l.components = leases.components.Load()
	return l
}

func TestLossDuringRenewal(t *testing.T) {
	for i := range 20 {
		l := withoutDriver(context.Background(), time.Hour)
		end := make(chan bool)
		var others sync.WaitGroup
		repeat := func(call func()) {
			defer others.Done()
			for {
				select {
				case <-end:
					return
				default:
					call()
				}
			}
		}
		others.Add(5)
		go repeat(func() { l.countFrom(now()) })
		for range 4 { // This makes each call wait for the mutex.
			go repeat(func() {
				l.mutex.Lock()
				time.Sleep(time.Microsecond)
				l.mutex.Unlock()
			})
		}
		time.Sleep(time.Millisecond)
		err := l.lose("a fence was refused", nil)
		close(end)
		others.Wait()
		if !errors.Is(err, ErrLost) {
			t.Fatalf("loss %d is told as %v", i, err)
		}
	}
}

// Package context starts a goroutine for each context that is derived from a foreignContext, until either ends.
type foreignContext struct{ context.Context }

func (foreignContext) Done() <-chan struct{} { return make(chan struct{}) }

func TestWaitLeavesNoContext(t *testing.T) {
	l := withoutDriver(context.Background(), time.Second)
	before := runtime.NumGoroutine()
	for range 10 {
		a := acquisition{Lease: l, ctx: foreignContext{context.Background()}, until: never, responder: new(server)}
		if _, err := a.wait(); err == nil {
			t.Fatal("there is a driver")
		}
	}
	for end := time.Now().Add(5 * time.Second); runtime.NumGoroutine() > before; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%d goroutines are left", runtime.NumGoroutine()-before)
		}
	}
}

func TestInnerContextReadsTheClockOfTheOuterLease(t *testing.T) {
	outer := withoutDriver(context.Background(), time.Hour)
	ctx := withoutDriver(outer.Context(), time.Hour).Context()
	outer.stopAt = now() // No alarm is set, as in a process that has just been resumed.
	if ctx.Err() == nil {
		t.Fatal("the inner work goes on")
	}
}
