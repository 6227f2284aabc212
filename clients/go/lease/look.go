package lease

import (
	"context"
	"time"
)

// A look checks in the background the role of the application's pool, or its limit. The zero value has finished.
type backgroundCheck struct {
	done         chan struct{}
	awaitedUntil instant // then callers go on without its result
}

func startCheck(timeout time.Duration, check func()) backgroundCheck {
	l := backgroundCheck{make(chan struct{}), now() + timeout}
	go func() {
		defer close(l.done)
		check()
	}()
	return l
}

func (l backgroundCheck) isRunning() bool { return l.done != nil && !isClosed(l.done) }

// await returns when the look has finished or timed out, or when ctx ends.
func (l backgroundCheck) await(ctx context.Context) {
	if !l.isRunning() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, l.awaitedUntil-now())
	defer cancel()
	select {
	case <-l.done:
	case <-ctx.Done():
	}
}
