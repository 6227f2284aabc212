package examples

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/go-co-op/gocron/v2"

	"lease"
)

// A Locker is for gocron.WithDistributedLocker. gocron does not tell a job of a loss.
type Locker struct {
	Leases *lease.Leases
	Keep   time.Duration // longer than the clocks of the machines differ, and shorter than the time between two runs
}

// Lock fails if another machine has the job, which gocron then skips. It uses Run, which delays a job that is due
// right after a failover, where Acquire would skip it on every machine.
func (locker Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	l, held := lock{make(chan struct{}), make(chan error, 1)}, make(chan struct{})
	go func() {
		l.result <- locker.Leases.Run(ctx, job, 30*time.Second, func(context.Context, *lease.Lease) error {
			close(held)
			<-l.unlocked
			return nil
		}, lease.Keep(locker.Keep))
	}()
	select {
	case <-held:
		return l, nil
	case err := <-l.result:
		if !errors.Is(err, lease.ErrNotAcquired) { // gocron logs no error of a Locker
			log.Printf("skipping job %q: %v", job, err)
		}
		return nil, err
	}
}

type lock struct {
	unlocked chan struct{}
	result   chan error
}

func (l lock) Unlock(context.Context) error {
	close(l.unlocked)
	return <-l.result
}
