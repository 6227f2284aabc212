package lease

import (
	"context"
	"strings"
	"testing"
	"time"
)

func TestBlockedAndFailingFunctionForEventsCostsAFewLines(t *testing.T) {
	var lines []string
	unblock := make(chan bool)
	leases, _ := newLeases(&source{own: new(origin)}, []Setting{
		Log(func(line string) { lines = append(lines, line) }),
		OnEvent(func(Event) {
			<-unblock
			panic("broken")
		})})
	l := newLease(context.Background(), leases, "job", time.Minute, nil)
	for range mailboxSize + 10 {
		l.emit("renewal", now())
	}
	close(unblock)
	leases.background.wait(never)
	leases.Close()
	log := strings.Join(lines, "\n")
	if len(lines) > 10 || !strings.Contains(log, "too slow: avoid blocking in it (and 8 more like it)") || !strings.Contains(log, "panicked: broken") {
		t.Error(log)
	}
}
