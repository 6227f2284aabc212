//go:build !go1.21

package lease

import "context"

func afterFunc(ctx context.Context, call func()) (stop func()) {
	stopped := make(chan struct{})
	go func() {
		select {
		case <-ctx.Done():
			call()
		case <-stopped:
		}
	}()
	return func() { close(stopped) }
}
