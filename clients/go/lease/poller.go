package lease

import (
	"container/list"
	"context"
	"sync"
	"time"
)

const pollPause = time.Second / 10

// The poller hands out the slots for waits on the server, oldest name first. It tries the names without a slot together.
type poller struct {
	calls *calls

	mutex     sync.Mutex
	free      int       // slots
	tickets   list.List // of *ticket, oldest first
	isRunning bool
}

type ticket struct {
	lease     *Lease
	place     *list.Element // nil after the answer
	answer    chan pollAnswer
	isAsked   bool // a statement is on its way
	isGivenUp bool
}

type pollAnswer int

const (
	hasSlot pollAnswer = iota // which the caller has to free
	mayBeGranted
	isOver // ctx has ended
)

func (p *poller) await(ctx context.Context, l *Lease) pollAnswer {
	t := &ticket{lease: l, answer: make(chan pollAnswer, 1)}
	p.change(func() { t.place = p.tickets.PushBack(t) })
	select {
	case answer := <-t.answer:
		return answer
	case <-ctx.Done():
	}
	p.change(func() {
		if t.isGivenUp = true; t.place != nil && !t.isAsked {
			p.answer(t, isOver)
		}
	})
	select {
	case answer := <-t.answer:
		return answer
	case <-time.After(farewell):
		return mayBeGranted
	}
}

func (p *poller) freeSlot() { p.change(func() { p.free++ }) }

// change makes a change behind the mutex. Then it hands out free slots, and starts to poll for the other tickets.
func (p *poller) change(change func()) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	change()
	for ; p.free > 0 && p.tickets.Len() > 0; p.free-- {
		oldest := p.tickets.Front().Value.(*ticket)
		if oldest.isAsked {
			break
		}
		p.answer(oldest, hasSlot)
	}
	if p.tickets.Len() > 0 && !p.isRunning {
		p.isRunning = true
		time.AfterFunc(pollPause, p.poll)
	}
}

func (p *poller) answer(t *ticket, answer pollAnswer) {
	p.tickets.Remove(t.place)
	t.place = nil
	t.answer <- answer
}

func (p *poller) poll() {
	var batches [][]*ticket
	var singles []*ticket
	p.change(func() {
		for place := p.tickets.Front(); place != nil; place = place.Next() {
			if t := place.Value.(*ticket); len(t.lease.Names) > 1 {
				batches = append(batches, []*ticket{t})
			} else if singles = append(singles, t); len(singles) == batchSize {
				batches, singles = append(batches, singles), nil
			}
		}
	})
	for _, batch := range append(batches, singles) {
		p.try(batch)
	}
	p.change(func() { p.isRunning = false })
}

// try asks for the leases of those tickets that still wait.
func (p *poller) try(batch []*ticket) {
	var asked []*ticket
	var leases []*Lease
	var statement statement
	p.change(func() {
		for _, t := range batch {
			if t.place != nil {
				t.isAsked = true
				asked, leases = append(asked, t), append(leases, t.lease)
			}
		}
		if len(leases) > 0 {
			statement = pollStatement(leases)
		}
	})
	if len(asked) == 0 {
		return
	}
	answer, err := p.calls.ask(context.Background(), usualTimes, statement)
	granted := elements(answer)
	p.change(func() {
		for i, t := range asked {
			if t.isAsked = false; err != nil || len(granted) != len(asked) || granted[i] == "t" {
				p.answer(t, mayBeGranted)
			} else if t.isGivenUp {
				p.answer(t, isOver)
			}
		}
	})
}
