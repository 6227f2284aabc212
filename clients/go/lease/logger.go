package lease

import (
	"fmt"
	"sync"
	"time"
)

const floodPause = 5 * time.Second

// A logger writes in the background, because standard error may be blocked.
type logger struct {
	lines mailbox[string]

	mutex  sync.Mutex
	floods map[string]*flood // by topic
}

// A flood counts the messages that are held back.
type flood struct {
	count int
	last  error
}

func newLogger(write func(string), background *tasks) *logger {
	return &logger{lines: mailbox[string]{deliver: write, background: background}, floods: make(map[string]*flood)}
}

func (l *logger) say(message string) { l.lines.post(message) }

// sayRarely writes the first message about a topic at once. One more line sums up those that follow within the pause.
func (l *logger) sayRarely(topic string, message error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if f := l.floods[topic]; f != nil {
		f.count, f.last = f.count+1, message
		return
	}
	l.say(message.Error())
	l.floods[topic] = new(flood)
	if len(l.floods) == 1 {
		time.AfterFunc(floodPause, l.flush)
	}
}

func (l *logger) flush() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for topic, f := range l.floods {
		delete(l.floods, topic)
		if f.count == 1 {
			l.say(f.last.Error())
		} else if f.count > 1 {
			l.say(fmt.Sprintf("%v (and %d more like it)", f.last, f.count-1))
		}
	}
}
