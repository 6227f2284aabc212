//go:build go1.20

package lease

import "context"

// withCancelCause lets the application learn from context.Cause why the lease was lost.
func withCancelCause(ctx context.Context) (context.Context, func(error)) {
	derived, cancel := context.WithCancelCause(ctx)
	return derived, cancel
}
