//go:build leaseprobe

package lease

import "time"

// Numbers lets the conformance probe compare the timeouts for a TTL with those of the other libraries.
func Numbers(ttl time.Duration) []time.Duration {
	t := timeoutsFor(ttl)
	return []time.Duration{t.grace, t.margin(), t.renewalInterval(), t.renewalTimeout(), t.renewalConnectTimeout()}
}
