package lease

import "sync"

// A logger writes in the background, because standard error may be blocked. It uses one goroutine, so that the messages
// about a thousand losses do not compete with the works that have to stop.
type logger struct {
	write func(string)

	mutex   sync.Mutex
	pending []string // the first one is being written
}

func (l *logger) say(message string) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.pending = append(l.pending, message); len(l.pending) == 1 {
		go l.drain()
	}
}

func (l *logger) drain() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	for ; len(l.pending) > 0; l.pending = l.pending[1:] {
		message := l.pending[0]
		l.mutex.Unlock()
		l.write(message)
		l.mutex.Lock()
	}
}
