//go:build !go1.20

package lease

import "context"

func withCancelCause(ctx context.Context) (context.Context, func(error)) {
	derived, cancel := context.WithCancel(ctx)
	return derived, func(error) { cancel() }
}
