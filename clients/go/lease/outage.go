package lease

import "fmt"

// An outage lasts from the first failure until a success, which sets since to 0.
type outage struct {
	since instant
}

// add notes a failure, and returns when to try again. The first failure is logged and repeated at once, because most
// connections that are lost can be replaced. Then the pauses grow from the shortest to the longest.
func (o *outage) add(action string, l *Lease, err error, delays backoff) instant {
	at := now()
	if o.since == 0 {
		o.since = at
		l.warnOfFailure(action, err)
		return at
	}
	return at + delays.clamp((at-o.since)/4)
}

func (l *Lease) warnOfFailure(action string, err error) {
	reason := oneLine(err)
	l.leases.log.warnThrottled(action+reason, fmt.Errorf("could not %s lease %s: %s", action, quoteNames(l.Names), reason))
}
