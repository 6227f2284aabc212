//go:build go1.21

package lease

import "context"

// afterFunc runs call in a new goroutine when ctx ends, unless stop was called first.
func afterFunc(ctx context.Context, call func()) (stop func() bool) {
	return context.AfterFunc(ctx, call)
}
