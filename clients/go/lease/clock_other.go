//go:build !linux

package lease

import "time"

var started = time.Now()

// now reads the monotonic clock.
func now() instant { return time.Since(started) }
