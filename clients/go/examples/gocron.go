package examples

import (
	"context"
	"errors"
	"log"
	"time"

	"github.com/go-co-op/gocron/v2"

	"lease"
)

// A Locker is for gocron.WithDistributedLocker. It records each tick as a run, so that one machine runs the job even if
// a failover delays it, and then only once for all the ticks during that delay. gocron does not tell a job of a loss, nor
// the Locker of a job's error.
type Locker struct {
	Leases *lease.Leases
	Step   time.Duration // All ticks are multiples of this, which is at most an hour. For cron lines, it is a minute.
	Wait   time.Duration // Set it for a daily or monthly job, which an outage or a deployment would otherwise lose.
}

// Lock fails if another machine has this tick, which gocron then skips.
func (locker Locker) Lock(ctx context.Context, job string) (gocron.Lock, error) {
	l, held := lock{make(chan struct{}), make(chan error, 1)}, make(chan struct{})
	go func() {
		l.result <- locker.Leases.Run(ctx, job, 30*time.Second, func(context.Context, *lease.Lease) error {
			close(held)
			<-l.unlocked
			return nil
		}, lease.OncePer(locker.Step), lease.Wait(locker.Wait))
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
