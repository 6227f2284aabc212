package lease

import (
	"errors"
	"fmt"
	"time"
)

// An Event is for the function of OnEvent. A tenure with several names has one for each name.
type Event struct {
	Kind  string // "grant", "renewal", "release" (also by HandOver) or "loss"
	Name  string
	Token int64

	// Latency is the time from the call to a grant, with the wait. For a renewal or release, it is that of the request.
	// For a loss, it is the time since the last renewal that succeeded, or since the grant.
	Latency time.Duration
}

type events = mailbox[Event]

var errDropped = errors.New("dropped an event of a lease, because the function of OnEvent is too slow")

func newEvents(receive func(Event), log *logger, background *tasks) *events {
	if receive == nil {
		return nil
	}
	return &events{background: background, deliver: func(event Event) {
		defer func() {
			if cause := recover(); cause != nil {
				log.warnThrottled("panic", fmt.Errorf("the function of OnEvent has panicked: %v", cause))
			}
		}()
		receive(event)
	}}
}

func (l *Lease) emit(kind string, since instant) {
	if l.leases.events == nil {
		return
	}
	latency := now() - since
	for _, name := range l.Names {
		if !l.leases.events.post(Event{kind, name, l.Tokens[name], latency}) {
			l.leases.log.warnThrottled("dropped", errDropped)
		}
	}
}
