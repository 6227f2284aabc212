//go:build go1.21

package lease

import "context"

// afterEnd makes the call in a goroutine when ctx ends, unless stop was called before.
func afterFunc(ctx context.Context, call func()) (stop func() bool) {
	return context.AfterFunc(ctx, call)
}
