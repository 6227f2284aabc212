package lease

import (
	"context"
	"database/sql"
)

// A Querier is a *sql.DB, a *sql.Conn or a *sql.Tx.
type Querier interface {
	QueryRowContext(ctx context.Context, query string, arguments ...any) *sql.Row
}

// SetNote stores a text of at most 1000 bytes, which all roles can read in the view "leases" until the lease is released
// or lost. db needs the role that has taken the lease. SetNote needs version 1.1 of the extension.
func (l *Lease) SetNote(ctx context.Context, db Querier, note string) error {
	if err := l.Err(); err != nil {
		return err
	}
	var isHeld bool
	statement := l.noteStatement(note).in(l.server.Schema, false)
	err := db.QueryRowContext(ctx, statement.text, statement.values...).Scan(&isHeld)
	if err != nil || isHeld {
		return err
	}
	return l.lose("it has ended, or belongs to another role", nil)
}
