package examples

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"time"

	"lease"
)

// LeadGroup calls lead whenever this process becomes the leader.
func LeadGroup(ctx context.Context, leases *lease.Leases, lead func(context.Context, *lease.Lease) error) error {
	for {
		err := leases.Run(ctx, "leader", 10*time.Second, lead, lease.Wait(lease.Forever))
		if !errors.Is(err, lease.ErrLost) {
			return err // lead has returned, or ctx has ended
		}
	}
}

// A Leader makes a step each second. In a rolling deployment, it steps down only when its successor waits.
type Leader struct {
	DB       *sql.DB
	Step     func(context.Context)
	Stopping atomic.Bool // set it on SIGTERM, instead of ending the context
}

// Lead is the work for LeadGroup.
func (leader *Leader) Lead(ctx context.Context, l *lease.Lease) error {
	for ctx.Err() == nil {
		leader.Step(ctx)
		if leader.Stopping.Load() {
			if isOver, err := l.HandOver(ctx, leader.DB, ""); isOver || err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(time.Second):
		}
	}
	return ctx.Err()
}
