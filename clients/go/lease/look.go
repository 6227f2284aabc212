package lease

import (
	"context"
	"time"
)

// A look checks in the background the role of the application's pool, or its limit. The zero value has finished.
type look struct {
	done         chan struct{}
	awaitedUntil instant // then callers go on without its result
}

func startLook(timeout time.Duration, check func()) look {
	l := look{make(chan struct{}), now() + timeout}
	go func() {
		defer close(l.done)
		check()
	}()
	return l
}

func (l look) isRunning() bool { return l.done != nil && !isClosed(l.done) }

// await returns when the look has finished or timed out, or when ctx ends.
func (l look) await(ctx context.Context) {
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
