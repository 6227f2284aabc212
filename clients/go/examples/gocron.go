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

// Lock fails if another machine has the job, which gocron then skips.
func (locker Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	l, err := locker.Leases.Acquire(ctx, job, 30*time.Second, lease.Wait(0), lease.Keep(locker.Keep))
	if err != nil {
		if !errors.Is(err, lease.ErrNotAcquired) { // gocron logs no error of a Locker
			log.Printf("skipping job %q: %v", job, err)
		}
		return nil, err
	}
	return lock{l}, nil
}

type lock struct{ *lease.Lease }

func (l lock) Unlock(context.Context) error { return l.Release() }
