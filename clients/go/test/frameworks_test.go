package test

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-co-op/gocron/v2"
	"github.com/google/uuid"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
	"gorm.io/gorm/logger"

	"lease"
	"leasetests/examples"
)

func TestAcquiredLeaseOutlastsItsCallUntilRelease(t *testing.T) {
	test(t, func(s *stage) {
		s.exec("SELECT lease_try('job', 'other', '0.5 s')")
		type key struct{}
		ctx, end := context.WithTimeout(context.WithValue(background, key{}, "kept"), patience)
		held := must(s.leases.Acquire(ctx, "job", 6*time.Second))
		end()
		s.awaitRenewal("job")
		s.is(held.Context().Err(), nil)
		s.equal(held.Context().Value(key{}), "kept")

		_, err := s.leases.Acquire(background, "job", time.Minute, lease.Wait(0))
		s.is(err, lease.ErrNotAcquired)
		_, err = s.leases.Acquire(ctx, "job", time.Minute)
		s.is(err, context.Canceled)
		_, err = s.leases.Acquire(background, "run", time.Minute, lease.Once("key"))
		s.contains(err, "the options Once and OncePer need Run, which records the job's outcome")

		s.is(held.Release(), nil)
		s.is(held.Release(), nil)
		s.is(held.Context().Err(), context.Canceled)
		s.equal(s.state("job"), "free")
		s.is(s.leases.Shutdown(background), nil)
	})
}

func TestAcquiredLeaseExpiresAfterItsLoss(t *testing.T) {
	test(t, func(s *stage) {
		held := must(s.leases.Acquire(background, "rest", 3*time.Second, lease.Also("broken")))
		s.exec("SELECT lease_break('broken')")
		<-held.Context().Done()
		s.is(context.Cause(held.Context()), lease.ErrLost)
		s.until(func() bool { return s.state("rest") == "expired" })
		s.is(held.Release(), lease.ErrLost)
	}, "pgx/v5")
}

func TestShutdownEndsAnAcquireAndWaitsForARelease(t *testing.T) {
	test(t, func(s *stage) {
		held := must(s.leases.Acquire(background, "job", time.Hour))
		waiter := start(func() error {
			_, err := s.leases.Acquire(background, "job", time.Hour)
			return err
		})
		s.awaitWaiters(1)
		shutdown := start(func() error { return s.leases.Shutdown(background) })
		s.is(<-waiter, lease.ErrClosed)
		<-held.Context().Done()
		s.equal(fmt.Sprint(s.state("job"), len(shutdown)), "held0")
		s.is(held.Release(), lease.ErrLost)
		s.is(<-shutdown, nil)
		s.equal(s.state("job"), "free")
	}, "pgx/v5")
}

func TestOneOfThreeSchedulersOfGocronRunsAJob(t *testing.T) {
	test(t, func(s *stage) {
		var ran, skipped atomic.Int64
		for range 3 {
			scheduler := must(gocron.NewScheduler(gocron.WithDistributedLocker(examples.Locker{Leases: s.open(""), Step: time.Hour})))
			must(scheduler.NewJob(gocron.OneTimeJob(gocron.OneTimeJobStartImmediately()), gocron.NewTask(func() { ran.Add(1) }),
				gocron.WithName("job"), gocron.WithEventListeners(gocron.AfterLockError(func(uuid.UUID, string, error) { skipped.Add(1) }))))
			scheduler.Start()
			defer scheduler.Shutdown()
		}
		s.until(func() bool { return ran.Load()+skipped.Load() == 3 && s.runs() == "succeeded" })
		s.equal(ran.Load(), "1")
	}, "pgx/v5")
}

// The test is not parallel, because it redirects the package log.
func TestLockerOfGocronLogsAJobThatAnErrorSkips(t *testing.T) {
	var written strings.Builder
	log.SetOutput(&written)
	defer log.SetOutput(os.Stderr)
	_, err := examples.Locker{Leases: must(lease.Open("pgx/v5", "dbname=missing")), Step: time.Minute}.Lock(background, "job")
	if sqlstate(err) != "3D000" || !strings.Contains(written.String(), `skipping job "job": `+err.Error()) {
		t.Errorf("got %v, and the log has %q", err, written.String())
	}
}

func (s *stage) gorm(prepares bool) *gorm.DB {
	return must(gorm.Open(postgres.New(postgres.Config{Conn: s.db}), &gorm.Config{PrepareStmt: prepares, Logger: logger.Discard}))
}

func TestTransactionOfGormIsFencedAndFinishesARun(t *testing.T) {
	test(t, func(s *stage) {
		s.makeInvoices()
		for _, prepares := range []bool{false, true} {
			db := s.gorm(prepares)
			held := s.hold("invoices", time.Minute, lease.Once(fmt.Sprint(prepares)))
			s.contains(lease.FenceGorm(held.ctx, held.Lease, db), "needs a transaction")
			ended, end := context.WithCancel(background)
			end()
			s.is(lease.FenceGorm(held.ctx, held.Lease, db.WithContext(ended).Begin()), context.Canceled)
			s.is(held.end(db.Transaction(func(tx *gorm.DB) error {
				s.is(lease.FenceGorm(held.ctx, held.Lease, tx), nil)
				s.is(tx.Table("invoice").Where("id = 1").Update("is_sent", true).Error, nil) // its trigger needs the fence
				return lease.FinishGorm(held.ctx, held.Lease, tx)
			})), nil)

			held = s.hold("invoices", time.Minute)
			s.exec("SELECT lease_break('invoices')")
			s.is(held.end(db.Transaction(func(tx *gorm.DB) error { return lease.FenceGorm(held.ctx, held.Lease, tx) })), lease.ErrLost)
		}
		s.equal(s.runs(), "succeeded, succeeded")
	})
}
