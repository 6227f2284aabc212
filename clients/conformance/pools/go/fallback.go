package main

import (
	"database/sql"
	"database/sql/driver"

	"lease"
	"leasetests/examples"
)

var openAsExample = examples.OpenLeases

func openWithFallback(db *sql.DB, source driver.Connector) (*lease.Leases, error) {
	return lease.OpenConnector(source, lease.Fallback(db))
}
