package lease

import (
	"math"
	"time"
)

// Time limits
const (
	statementTimeout       = 10 * time.Second // for an answer of the server
	inDoubtTimeout         = 5 * time.Second  // to learn whether a try got the lease, after its answer was lost
	waitSlack              = 5 * time.Second  // for the answer to a wait, after the end of the wait
	cancelTimeout          = 2 * time.Second  // for the answer to a request that was given up
	releaseTimeout         = 5 * time.Second
	closeTimeout           = 5 * time.Second
	connectTimeout         = 10 * time.Second
	lostReleaseTimeout     = time.Second      // for the release after a loss
	commitTimeout          = time.Second      // for the commit of a fenced transaction, after the driver shows its end
	deadlockWarningDelay   = 10 * time.Second // until a holder that waits for another lease is warned
	fenceTimeout           = time.Second / 5  // until a release that waits for a fence moves to the background
	deadlineCleanupTimeout = time.Second / 20 // after the caller's deadline, until the cleanup of an acquisition moves to the background
	cancelCleanupTimeout   = time.Second / 4  // the same after a cancellation, which often comes just before the process exits
	rollbackTimeout        = time.Second / 20 // for database/sql to notice that the context of a transaction has ended
)

// An instant is a time on a clock that cannot be set.
type instant = time.Duration

// never is later than each other instant.
const never instant = math.MaxInt64

// add returns the instant that comes so much later.
func add(from instant, wait time.Duration) instant {
	if wait > never-from {
		return never
	}
	return from + wait
}

// times are the same in leasectl and in all client libraries.
type timeouts struct {
	ttl   time.Duration
	grace time.Duration // from the loss until the current step of the work should have ended
}

// usualTimes are for statements that belong to no single lease.
var defaultTimeouts = timeoutsFor(time.Minute)

// timesFor returns the times with the default grace.
func timeoutsFor(ttl time.Duration) timeouts { return timeouts{ttl, min(ttl/4, 2*time.Second)} }

// margin is for a scheduler that is late, and for clocks that run at different rates.
func (t timeouts) margin() time.Duration { return clamp(t.ttl/50, 20*time.Millisecond, time.Second/2) }

// usable is the time from a renewal until the lease counts as lost, if no other renewal succeeds.
func (t timeouts) usable() time.Duration { return t.ttl - t.margin() - t.grace }

// renewal is the time from one renewal to the next.
func (t timeouts) renewalInterval() time.Duration { return t.ttl / 3 }

// patience is how long the answer to a renewal may take. Then the renewer asks over another connection.
func (t timeouts) renewalTimeout() time.Duration { return t.ttl / 6 }

// answer is how long the answer to a try or a hand-over may take.
func (t timeouts) attemptTimeout() time.Duration { return min(t.ttl, statementTimeout) }

// connect is the time limit for a connection to one host, in whole seconds.
func (t timeouts) renewalConnectTimeout() time.Duration { return connectTimeoutFor(t.renewalTimeout()) }

func connectTimeoutFor(timeout time.Duration) time.Duration {
	return clamp((timeout + time.Second - 1).Truncate(time.Second), 2*time.Second, statementTimeout)
}

// Go has min and max only since version 1.21.
func min(a, b time.Duration) time.Duration {
	if a < b {
		return a
	}
	return b
}

func max(a, b time.Duration) time.Duration {
	if a > b {
		return a
	}
	return b
}

// clamp keeps a duration between two limits. If they conflict, the lower one counts.
func clamp(duration, least, most time.Duration) time.Duration { return max(least, min(duration, most)) }
