package examples

import (
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"

	"lease"
)

// OpenLeases connects as the pool does, with its settings and hooks. So a full pool delays no lease.
func OpenLeases(pool *pgxpool.Pool) (*lease.Leases, error) {
	config := pool.Config()
	var hooks []stdlib.OptionOpenDB
	if config.BeforeConnect != nil {
		hooks = append(hooks, stdlib.OptionBeforeConnect(config.BeforeConnect))
	}
	if config.AfterConnect != nil {
		hooks = append(hooks, stdlib.OptionAfterConnect(config.AfterConnect))
	}
	return lease.OpenConnector(stdlib.GetConnector(*config.ConnConfig, hooks...), lease.Fallback(stdlib.OpenDBFromPool(pool)))
}
