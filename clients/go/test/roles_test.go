package test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync/atomic"
	"testing"
	"time"

	"lease"
)

// A rotatingPool logs in as the role of its last rotation.
type rotatingPool struct {
	*sql.DB
	stage *stage
	role  atomic.Value
}

func (p *rotatingPool) Driver() driver.Driver { return p.stage.db.Driver() }

func (p *rotatingPool) Connect(context.Context) (driver.Conn, error) {
	return p.Driver().Open(p.stage.dsn + "user=" + p.role.Load().(string))
}

func (p *rotatingPool) rotate(role string) {
	p.role.Store(role)
	p.SetMaxIdleConns(0)
	p.SetMaxIdleConns(2)
}

// useRotatingPool lets the leases of the test borrow from a pool with the role app.
func (s *stage) useRotatingPool(size int) *rotatingPool {
	pool := &rotatingPool{stage: s}
	pool.DB = sql.OpenDB(struct{ driver.Connector }{pool}) // the struct hides Close, which the DB would call
	s.Cleanup(func() { pool.Close() })
	pool.SetMaxOpenConns(size)
	pool.rotate("app")
	s.use(lease.OpenDB(pool.DB))
	return pool
}

func TestPoolThatChangesItsRoleKeepsAConnectionForTheWork(t *testing.T) {
	test(t, func(s *stage) {
		other := s.role("")
		pool := s.useRotatingPool(3)
		var jobs []job
		for _, role := range []string{"app", other, "postgres"} {
			s.is(pool.Ping(), nil) // so the rotation closes a connection
			pool.rotate(role)
			jobs = append(jobs, s.hold("job of "+role, time.Hour))
		}
		ctx, cancel := context.WithTimeout(background, patience)
		defer cancel()
		s.is(pool.PingContext(ctx), nil)
		for _, held := range jobs {
			s.is(held.end(nil), nil)
		}
		s.equal(s.query("SELECT count(*) FROM leases WHERE state = 'held'"), "0")
	})
}
