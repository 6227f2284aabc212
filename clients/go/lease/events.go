package lease

import (
	"errors"
	"fmt"
	"time"
)

// An Event is passed to the function of OnEvent. A lease with several names has one event for each name.
type Event struct {
	Kind  string // Kind is "grant", "renewal", "release" or "loss". A hand-over counts as a release.
	Name  string
	Token int64

	// Latency is the time that a grant, renewal or release took, which for a grant includes the wait. For a loss, it is
	// the time since the last successful renewal, or since the grant.
	Latency time.Duration
}

type events = mailbox[Event]

var errDropped = errors.New("dropped an event, because OnEvent is too slow: avoid blocking in it")

func newEvents(receive func(Event), log *logger, background *tasks) *events {
	if receive == nil {
		return nil
	}
	return &events{background: background, deliver: func(event Event) {
		defer func() {
			if cause := recover(); cause != nil {
				log.warnThrottled("panic", fmt.Errorf("OnEvent panicked: %v", cause))
			}
		}()
		receive(event)
	}}
}

// emit queues an event for each name, and never blocks.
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
