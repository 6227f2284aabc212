package lease

import (
	"fmt"
	"sync"
	"time"
)

// A logger writes from a background goroutine, because standard error may be blocked. Any goroutine may call it.
type logger struct {
	lines mailbox[string]

	// The mutex guards topics and its values.
	mutex  sync.Mutex
	topics map[string]*throttled
}

// throttled counts the messages on one topic that have been held back.
type throttled struct {
	count int
	last  error
}

func newLogger(write func(string), background *tasks) *logger {
	return &logger{lines: mailbox[string]{deliver: write, background: background}, topics: make(map[string]*throttled)}
}

func (l *logger) warn(message string) { l.lines.post(message) }

// warnThrottled writes the first message on a topic immediately, and summarizes those that follow within
// logInterval in one more line.
func (l *logger) warnThrottled(topic string, message error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if t := l.topics[topic]; t != nil {
		t.count, t.last = t.count+1, message
		return
	}
	l.warn(message.Error())
	l.topics[topic] = new(throttled)
	if len(l.topics) == 1 {
		time.AfterFunc(logInterval, l.flush)
	}
}

func (l *logger) flush() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for topic, t := range l.topics {
		delete(l.topics, topic)
		if t.count == 1 {
			l.warn(t.last.Error())
		} else if t.count > 1 {
			l.warn(fmt.Sprintf("%v (and %d more like it)", t.last, t.count-1))
		}
	}
}

// An outage lasts from the first failure until a success, which resets since to 0.
type outage struct {
	since instant
}

// add records a failure, and returns when to retry. The first failure is logged and retried immediately, because a lost
// connection can usually be replaced. After that, the delay grows with the length of the outage.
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
