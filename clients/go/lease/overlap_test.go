package lease

import "testing"

func TestOverlapTakesAnIdleSessionOnlyIfTheServerHasSpareSlots(t *testing.T) {
	for _, hasSpare := range []bool{false, true} {
		own := &session{server: new(server), idleSince: 1}
		idle := &idleConnections{idle: []*session{own, own}, count: 2}
		o := newOverlap(&connections{idleConnections: idle, slots: make(chan struct{}, 1)})
		o.isSlow.Store(true)
		o.isAllowed.Store(hasSpare)
		if got := o.checkOut(); (got != nil) != hasSpare {
			t.Errorf("with spare slots %v: got %v", hasSpare, got)
		}
	}
}
