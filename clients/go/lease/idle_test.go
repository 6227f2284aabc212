package lease

import "testing"

func TestSpareSessionIsOwnAndNeededByNobodyElse(t *testing.T) {
	own := &session{server: new(server), idleSince: 2}
	borrowed := &session{server: new(server), idleSince: 2, isBorrowed: true}
	suspect := &session{server: new(server)}
	for name, each := range map[string]struct {
		idle     []*session
		inUse    int
		expected *session
	}{
		"one more than the renewer needs":      {[]*session{own, own}, 1, own},
		"only that of the renewer":             {[]*session{own}, 2, nil},
		"the running statement has none yet":   {[]*session{own, own}, 0, nil},
		"the renewer would keep a suspect one": {[]*session{suspect, own}, 1, nil},
		"borrowed":                             {[]*session{borrowed, borrowed}, 1, nil},
	} {
		sessions := idleConnections{idle: each.idle, count: len(each.idle) + each.inUse, suspectBefore: 1}
		if got := sessions.takeSpare(1); got != each.expected {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
