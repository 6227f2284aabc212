//go:build !linux

package lease

import "time"

var origin = time.Now()

// now reads the monotonic clock.
func now() instant { return time.Since(origin) }
